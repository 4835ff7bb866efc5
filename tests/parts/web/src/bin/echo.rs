//! Tells what the crate `cgi` makes of a request.

fn main() {
    cgi::handle(|request| {
        let cookie = request.headers().get("cookie");
        let (method, target, version) = (request.method(), request.uri(), request.version());
        cgi::text_response(201, format!("{method} {target} {version:?} {cookie:?} {:?}", request.body()))
    });
}
