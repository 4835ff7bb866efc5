//! How the file holds a token that is limited to some functions.
//!
//! Programs of earlier releases share the file. They can't read one with a new field, so a gateway would miss revocations and
//! fail to start. Such a token therefore has no `scopes` there, and a name such as `ci (deploy,read for shop,stock)`. Those
//! programs allow it nothing, and keep it when they write the file.

use super::{Scope, Token, TokenError};
use clap::ValueEnum;
use quorate_dag::normal_name;
use quorate_formats::function::is_free_name;
use std::collections::BTreeSet;

/// The functions of a token with these scopes, in their one spelling and order.
pub(super) fn checked(functions: &[impl AsRef<str>], scopes: &[Scope]) -> Result<Vec<String>, TokenError> {
    let names =
        BTreeSet::from_iter(functions.iter().map(|name| normal_name(name.as_ref().trim()).into_owned()));
    if let Some(name) = names.iter().find(|name| !is_free_name(name)) {
        return Err(TokenError::Function { name: name.clone() });
    }
    if !names.is_empty() && scopes.contains(&Scope::Admin) {
        return Err(TokenError::LimitedAdmin);
    }
    Ok(Vec::from_iter(names))
}

/// A token as the file has it.
pub(super) fn packed(mut token: Token) -> Token {
    if !token.functions.is_empty() {
        let scopes = Vec::from_iter(token.scopes.drain(..).map(|scope| scope.to_string()));
        token.name = format!("{} ({} for {})", token.name, scopes.join(","), token.functions.join(","));
    }
    token
}

/// The token that an entry of the file stands for.
pub(super) fn unpacked(token: Token) -> Result<Token, String> {
    let parts = || {
        let (name, limit) = token.name.strip_suffix(')')?.split_once(" (")?;
        let (scopes, functions) = limit.split_once(" for ")?;
        let scopes = scopes.split(',').map(|scope| Scope::from_str(scope.trim(), false).ok());
        Some((name.to_owned(), scopes.collect::<Option<Vec<_>>>()?, Vec::from_iter(functions.split(','))))
    };
    let Some((name, scopes, functions)) = parts() else { return Ok(token) };
    if !token.scopes.is_empty() {
        return Err(format!(
            "`{name:.80}` is limited to some functions, so its field `scopes` has to be empty"
        ));
    }
    let functions = checked(&functions, &scopes).map_err(|error| error.to_string())?;
    Ok(Token { name, scopes, functions, ..token })
}

#[cfg(test)]
mod tests {
    use crate::token::{Scope, Tokens};
    use serde_json::{Value, json};
    use std::fs;

    #[test]
    fn earlier_releases_see_a_token_without_scopes_and_without_new_fields() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, mut tokens) = (folder.path().join("tokens.json"), Tokens::default());
        let functions = [" stock".into(), "gro\u{308}ße".into()];
        let text = tokens.make_for(&functions, "ci", vec![Scope::Deploy, Scope::Read], None).expect("made");
        tokens.write(&path).expect("written");
        assert_eq!(Tokens::read(&path).expect("read").expect("it is there").find(&text), tokens.find(&text));

        let mut file: Value = serde_json::from_slice(&fs::read(&path).expect("read")).expect("JSON");
        let (stored, name) = (&mut file["tokens"][0], "ci (deploy,read for größe,stock)");
        assert_eq!(
            *stored,
            json!({"name": name, "scopes": [], "sha256": stored["sha256"], "made": stored["made"]})
        );
        stored["scopes"] = json!(["submit"]);
        fs::write(&path, file.to_string()).expect("written");
        assert!(Tokens::read(&path).is_err_and(|error| error.to_string().contains("has to be empty")));
    }
}
