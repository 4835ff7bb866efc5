//! The target of a message: no text leads to another receiver than the one that is checked, or into a second line of a request.
//!
//! The first line of the input is the target. The others are the names and values of options, in turns.

use quorate_formats::{
    options::{self, INSERT, Insert},
    target::Target,
};

/// The first line is the target, and the others are the names and the values of options in turn.
pub fn check(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let mut lines = text.split('\n');
    let url = lines.next().unwrap_or_default();
    let Ok(target) = Target::parse(url) else { return };
    let receiver = target.receiver();
    let options =
        Vec::from_iter(std::iter::from_fn(|| Some((lines.next()?.to_owned(), lines.next()?.to_owned()))));
    let fits = target.check(&options, b"body").is_ok();
    if options::check(url, &target, &options, b"body").is_ok() {
        let inserts = options.iter().filter(|(name, _)| name == INSERT);
        let inserts = inserts.map(|(_, insert)| Insert::parse(insert).expect("it was checked"));
        for Insert { offset, .. } in inserts.filter(|insert| insert.part == Insert::URL) {
            let whole = Target::parse(&format!("{}@secret.example:1/{}", &url[..offset], &url[offset..]));
            let Ok(Target::Web { origin, path }) = whole else { panic!("{whole:?}") };
            assert!(origin.to_string() == receiver && path.contains("secret.example"), "{path:?}");
        }
    }
    match &target {
        Target::Web { path, .. } => {
            assert!(path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic()), "{path:?}");
            assert_eq!(Target::parse(&format!("{receiver}{path}")).as_ref(), Ok(&target));
            assert_eq!(Target::listed(&receiver), Ok(receiver));
            let is_plain = |(name, value): &(String, String)| {
                !name.eq_ignore_ascii_case("host")
                    && !name.contains([' ', '\r', '\0'])
                    && !value.contains(['\r', '\0'])
            };
            assert!(!fits || options.iter().all(is_plain), "{options:?}");
        }
        Target::Queue(_) => assert_eq!(Target::listed(&receiver), Ok(receiver)),
        Target::Function { .. } => assert!(!receiver.contains(':') && fits == options.is_empty()),
    }
}
