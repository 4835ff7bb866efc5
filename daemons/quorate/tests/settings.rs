//! The tables of settings in the documentation.

use quorate_config::{EffectiveSetting, Sources};

/// The row of a setting. One table stands for all functions, and the data folder depends on the machine.
fn row(setting: &EffectiveSetting) -> Option<String> {
    let key = setting.key.replace("functions.add.", "functions.default.");
    let value = if key == "data" { "\"~/.local/state/quorate\"" } else { &setting.value };
    let is_listed = !key.starts_with("functions.") || key != setting.key;
    is_listed.then(|| format!("| `{key}` | `{value}` | {} |\n", setting.markdown))
}

/// Each table keeps its first key, and has all settings up to the first key of the next table.
#[test]
fn the_tables_have_every_setting_with_its_default_and_its_meaning() {
    const HEAD: &str = "| key | default | meaning |\n| --- | --- | --- |\n";
    let settings = Sources::default().load().expect("the defaults are valid").in_force();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/configuration.md");
    let page = std::fs::read_to_string(path).expect("is there");
    let mut rows: Vec<_> = settings.iter().filter_map(row).collect();
    let mut parts: Vec<_> = page.split(HEAD).map(String::from).collect();
    for part in parts[1..].iter_mut().rev() {
        let first = rows.iter().position(|row| row.split('`').nth(1) == part.split('`').nth(1));
        let text: String = part.split_inclusive('\n').skip_while(|line| line.starts_with('|')).collect();
        *part = rows.split_off(first.expect("a table begins with a setting")).concat() + &text;
    }
    assert!(rows.is_empty(), "the first table has to begin with {}", rows[0]);
    if std::env::var_os("UPDATE").is_some() {
        return std::fs::write(path, parts.join(HEAD)).expect("can be written");
    }
    assert!(page == parts.join(HEAD), "docs/configuration.md is out of date: UPDATE=1 cargo test writes it");
}
