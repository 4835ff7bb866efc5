//! A toleration: Kubernetes gets every part of the text, and the platform's own check of nodes agrees with it.

use quorate_formats::toleration::Toleration;
use serde_json::json;

/// The bytes are one item of `kubernetes.tolerations`.
pub fn check(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let Some(toleration) = Toleration::parse(&text) else { return };
    let sent = json!(toleration);
    let [key, value, effect] = ["key", "value", "effect"].map(|field| sent[field].as_str());
    let key = key.filter(|key| !key.is_empty()).expect("an empty key would tolerate every taint");
    let after = |mark, part: Option<&str>| part.map(|part| format!("{mark}{part}")).unwrap_or_default();
    assert_eq!(format!("{key}{}{}", after('=', value), after(':', effect)), text);

    let (value, effect) = (value.unwrap_or_default(), effect.unwrap_or("NoExecute"));
    assert!(toleration.matches(key, value, effect) && !toleration.matches(&format!("{key}x"), value, effect));
    assert_eq!(toleration.matches(key, &format!("{value}x"), effect), sent["operator"] == "Exists");
}
