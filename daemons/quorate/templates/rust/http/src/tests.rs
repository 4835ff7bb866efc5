use super::*;
use quorate_function::testing::{call, set_variable};

fn get(path: &str) -> String {
    set_variable("REQUEST_METHOD", "GET");
    set_variable("PATH_INFO", path);
    call(main, "").unwrap()
}

#[test]
fn it_greets_by_name() {
    assert!(get("/hello/Ada").ends_with("\n\nHello, Ada!\n"));
}

#[test]
fn it_has_one_page() {
    assert!(get("/").starts_with("Status: 200\nContent-Type: text/html"));
    assert!(get("/other").starts_with("Status: 404\n"));
}
