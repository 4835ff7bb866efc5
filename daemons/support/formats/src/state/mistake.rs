//! Explains why a line of JSON is neither an entry nor an alarm.

use crate::hex;
use serde_json::{Map, Value, error::Category};

const EXAMPLES: &str = r#"each line is an entry such as {"key": "ada", "value": "70"}, or an alarm such as {"alarm": "a", "at_ms": 0}"#;

/// The cause for which a line was refused.
pub(super) fn of(line: &[u8]) -> String {
    let Ok(text) = str::from_utf8(line.trim_ascii_end()) else {
        return "it is not UTF-8; save the file in UTF-8, and give other bytes as `key_hex` or `value_hex`"
            .into();
    };
    match text.trim_start().chars().next() {
        Some('{') => {}
        Some('[') => {
            return "it begins an array; `jq -c '.[]'` puts each element on a line of its own".into();
        }
        _ => return format!("it is not a JSON object; {EXAMPLES}"),
    }
    let mut objects = serde_json::Deserializer::from_str(text).into_iter::<Map<String, Value>>();
    match objects.next().transpose().map(Option::unwrap_or_default) {
        Err(error) if error.classify() == Category::Eof => {
            "it ends within an object, so the file is cut off or indented; `jq -c .` puts each object on one line".into()
        }
        Err(error) => format!("it is not valid JSON: {}", error.to_string().replace(" line 1 ", " ")),
        Ok(_) if objects.byte_offset() < text.len() => {
            "more text follows the object; each object needs a line feed after it, and no comma".into()
        }
        Ok(fields) => {
            let cause = if fields.contains_key("alarm") || fields.contains_key("at_ms") {
                of_alarm(&fields)
            } else {
                of_bytes(&fields, "key").or_else(|| of_bytes(&fields, "value"))
            };
            // A map keeps only the last of such fields.
            cause.unwrap_or_else(|| "it has a field twice".into())
        }
    }
}

/// What is wrong with the key or the value of an entry.
fn of_bytes(fields: &Map<String, Value>, name: &str) -> Option<String> {
    let in_hex = format!("{name}_hex");
    let given = |name: &str| fields.get(name).filter(|value| !value.is_null());
    match (given(name), given(&in_hex)) {
        (Some(_), Some(_)) => Some(format!("it has both `{name}` and `{in_hex}`; remove one")),
        (None, Some(Value::String(digits))) => hex::decode(digits)
            .is_none()
            .then(|| format!("`{in_hex}` must have two hexadecimal digits for each byte, and nothing else")),
        (None, Some(_)) => of_string(fields, &in_hex),
        (_, None) => of_string(fields, name),
    }
}

fn of_string(fields: &Map<String, Value>, name: &str) -> Option<String> {
    let found = match fields.get(name) {
        None => return Some(format!("it has no `{name}`; {EXAMPLES}")),
        Some(Value::String(_)) => return None,
        Some(Value::Null) => "null",
        Some(Value::Bool(_)) => "a boolean",
        Some(Value::Number(_)) => "a number",
        Some(Value::Array(_)) => "an array",
        Some(Value::Object(_)) => "an object",
    };
    Some(format!("`{name}` is {found}, but must be a string in double quotes"))
}

fn of_alarm(fields: &Map<String, Value>) -> Option<String> {
    if let Some(other) = fields.keys().find(|name| !["alarm", "at_ms"].contains(&name.as_str())) {
        return Some(format!(
            "an alarm has only `alarm` and `at_ms`, and no `{:.40}`",
            other.escape_debug().to_string()
        ));
    }
    of_string(fields, "alarm").or_else(|| match fields.get("at_ms") {
        None => Some(format!("it has no `at_ms`; {EXAMPLES}")),
        Some(time) if time.as_i64().is_some_and(|ms| ms >= 0) => None,
        Some(time) => Some(format!(
            "`at_ms` is {:.40}, but must be a whole number of milliseconds since 1970, below 2^63",
            time.to_string()
        )),
    })
}

#[cfg(test)]
mod tests {
    use crate::state::read_lines;

    #[track_caller]
    fn check(line: impl AsRef<[u8]>, cause: &str) {
        let file = [b"{\"key\":\"a\",\"value\":\"\"}\r\n\n", line.as_ref(), b"\r\n"].concat();
        let error = read_lines(&file[..], |_| Ok(())).expect_err("it is wrong").to_string();
        assert!(error.starts_with("line 3: ") && error.contains(cause), "{error}");
    }

    #[test]
    fn a_file_of_another_form_is_told_its_cause() {
        check("key,value", "not a JSON object");
        check(r#"[{"key":"a","value":"1"}]"#, "begins an array");
        check("{", "cut off or indented");
        check(r#"{"key":"a","val"#, "cut off or indented");
        check("{'key':'a'}", "key must be a string at column 2");
        check(r#"{"key":"a","value":"1"},"#, "no comma");
        check(b"{\"key\":\"\xfc\",\"value\":\"1\"}", "not UTF-8");
        check(format!(r#"{{"key":"a","value":"{}"}}"#, "a".repeat(7 << 20)), "over 7 MiB");
    }

    #[test]
    fn a_wrong_field_is_named() {
        check(r#"{"Key":"a","value":"1"}"#, "no `key`");
        check(r#"{"key":"a"}"#, "no `value`");
        check(r#"{"key":"a","value":70}"#, "`value` is a number");
        check(r#"{"key":"a","value":{}}"#, "`value` is an object");
        check(r#"{"key":null,"value":""}"#, "`key` is null");
        check(r#"{"key":"a","key_hex":"61","value":""}"#, "both `key` and `key_hex`");
        check(r#"{"key":"a","value_hex":"0xff"}"#, "`value_hex` must have two");
        check(r#"{"key":"a","key":"b","value":""}"#, "a field twice");
        check(r#"{"alarm":"a"}"#, "no `at_ms`");
        check(r#"{"alarm":"a","at":1}"#, "and no `at`");
        check(r#"{"alarm":"a","at_ms":-1}"#, "`at_ms` is -1");
        check(r#"{"alarm":"a","at_ms":"2030-01-01"}"#, "milliseconds since 1970");
    }
}
