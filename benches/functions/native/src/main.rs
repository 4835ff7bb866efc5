//! `native time NAME` calls a function for half a second, and prints the processor time of a call in microseconds.
//! `native input NAME` prints its input.

extern crate self as quorate_function;

include!(concat!(env!("OUT_DIR"), "/functions.rs"));

use image::{ImageFormat, Rgb, RgbImage};
use rustix::time::{ClockId, clock_gettime};
use std::{
    env,
    fmt::Display,
    hint::black_box,
    io::{Cursor, Write, stdout},
    sync::OnceLock,
    time::Duration,
};

static INPUT: OnceLock<Vec<u8>> = OnceLock::new();

fn input() -> Vec<u8> {
    INPUT.get().expect("it was set").clone()
}

fn output(bytes: impl AsRef<[u8]>) {
    black_box(bytes.as_ref().to_vec());
}

fn fail(error: impl Display) -> ! {
    panic!("{error}")
}

const PARAGRAPH: &str = "## Order 4111\n\nAda has *ordered* [three teapots](https://example.org/teapots), and pays with the card \
    4111 1111 1111 1111.\nWrite to ada@example.org when they have **left the shop**, and add `a note` for her neighbour.\n\n\
    - one in blue\n- two in white\n\n";

/// A JPEG of 512 × 512 pixels.
fn photo() -> Vec<u8> {
    let pixel = |x: u32, y: u32| Rgb([x / 2, y / 2, (x * y) >> 6].map(|level| level.to_le_bytes()[0]));
    let mut jpeg = Cursor::new(Vec::new());
    RgbImage::from_fn(512, 512, pixel).write_to(&mut jpeg, ImageFormat::Jpeg).expect("it is an image");
    jpeg.into_inner()
}

fn main() {
    let [_, what, name] = &env::args().collect::<Vec<_>>()[..] else { fail("usage: native input|time NAME") };
    let (function, input): (fn(), _) = match &**name {
        "markdown" => (markdown::main, PARAGRAPH.repeat(20).into_bytes()),
        "redact" => (redact::main, PARAGRAPH.repeat(16).into_bytes()),
        "thumbnail" => (thumbnail::main, photo()),
        _ => fail("there is no such function"),
    };
    if what == "input" {
        return stdout().write_all(&input).expect("the caller reads it");
    }
    INPUT.get_or_init(|| input);
    let cpu = || Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).expect("it is positive");
    let (start, mut calls) = (cpu(), 0);
    while cpu() - start < Duration::from_millis(500) {
        (0..10).for_each(|_| function());
        calls += 10;
    }
    println!("{}", ((cpu() - start) / calls).as_secs_f64() * 1e6);
}
