//! Text tables.

use quorate_config::excerpt::tame;
use unicode_width::UnicodeWidthStr;

/// Aligned columns, two spaces apart and without borders, so that `cut` and `awk` can read them.
pub(super) fn table<const N: usize>(header: [&str; N], rows: &[[String; N]]) -> String {
    columns(&header, rows.iter().map(<[String; N]>::as_slice))
}

/// Like [`table`], for a number of columns that is known only at run time.
pub(super) fn columns<'a>(header: &[&str], rows: impl Iterator<Item = &'a [String]> + Clone) -> String {
    let mut widths: Vec<_> = header.iter().map(|cell| cell.width()).collect();
    for row in rows.clone() {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.width());
        }
    }
    let mut text = String::new();
    let mut line = |cells: &[&str]| {
        let mut row = String::new();
        for (cell, width) in cells.iter().zip(&widths) {
            row.push_str(cell);
            row.push_str(&" ".repeat(width - cell.width() + 2));
        }
        text.push_str(row.trim_end());
        text.push('\n');
    };
    line(header);
    for row in rows {
        line(&row.iter().map(String::as_str).collect::<Vec<_>>());
    }
    text
}

pub(super) fn entries(count: u64) -> String {
    format!("{count} {}", if count == 1 { "entry" } else { "entries" })
}

/// The size of a state in a unit that suits it.
pub(super) fn size_of(bytes: u64) -> String {
    match bytes {
        0..1024 => format!("{bytes} B"),
        1024..0x10_0000 => format!("{} KiB", bytes >> 10),
        _ => format!("{} MiB", bytes >> 20),
    }
}

/// Somebody's text in one line, without anything that a terminal would act on.
pub(super) fn cell(text: &str) -> String {
    tame(text).replace('\n', " ")
}
