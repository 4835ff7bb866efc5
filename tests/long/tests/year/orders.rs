//! The requests that clients make, each with what it means if nothing goes wrong.

use super::bank::BANKS;
use quorate_tests::Random;
use serde_json::json;

/// A call that logs a payment.
#[derive(Clone, Debug)]
pub(super) struct Payment {
    pub(super) bank: usize,
    pub(super) key: String,
    /// Where the call begins in its expression.
    pub(super) at: usize,
    /// Whether it should take effect, because neither it nor anything before it fails.
    pub(super) is_due: bool,
    /// Whether it sends a coin to the other bank.
    pub(super) is_wire: bool,
}

/// A request.
#[derive(Clone, Debug)]
pub(super) struct Order {
    /// Its `Idempotency-Key`.
    pub(super) key: String,
    /// Its path and query.
    pub(super) path: String,
    pub(super) body: String,
    pub(super) payments: Vec<Payment>,
    /// Whether it fails by itself.
    pub(super) is_doomed: bool,
}

/// The term of an expression that fails without a call.
const NONSENSE: &str = "1/0";

impl Payment {
    fn new(bank: usize, export: &str, key: String, at: usize, is_due: bool) -> Self {
        Self { bank, key, at, is_due, is_wire: matches!(export, "wire" | "stray") }
    }
}

impl Order {
    pub(super) fn draw(random: &mut Random, key: String) -> Self {
        let one = usize::from(random.below(2) == 1);
        let (other, receipt) = (1 - one, random.below(8) == 0);
        let terms: &[_] = match random.below(16) {
            0 | 1 => return Self::call(key, one, "pay", receipt),
            2 | 3 => return Self::call(key, one, "wire", receipt),
            4 => return Self::call(key, one, "stray", receipt),
            5 => return Self::call(key, one, "dawdle", receipt),
            6 => return Self::call(key, one, "bounce", receipt),
            7 | 8 => &[(one, "pay"), (other, "pay")],
            9 => &[(one, "wire"), (other, "wire")],
            10 => &[(one, "pay"), (other, "dawdle"), (one, "pay")],
            11 | 12 => &[(one, "unpaid"), (one, "pay"), (other, "unpaid"), (other, "pay")],
            13 | 14 => &[(one, "wire"), (other, "bounce"), (one, "wire")],
            _ => &[(one, "pay"), (one, NONSENSE), (other, "pay")],
        };
        Self::sum(key, terms)
    }

    /// A single call.
    pub(super) fn call(key: String, bank: usize, export: &str, receipt: bool) -> Self {
        let is_doomed = export == "bounce";
        Self {
            path: format!("/v1/functions/{}.{export}?receipt={receipt}&wait=1", BANKS[bank]),
            body: key.clone(),
            payments: vec![Payment::new(bank, export, key.clone(), 0, !is_doomed)],
            key,
            is_doomed,
        }
    }

    /// A sum of calls. `unpaid` asks for the payment that follows it.
    fn sum(key: String, terms: &[(usize, &str)]) -> Self {
        let (mut expression, mut payments, mut is_doomed) = (String::new(), Vec::new(), false);
        for &(bank, export) in terms {
            if !expression.is_empty() {
                expression += " + ";
            }
            is_doomed |= matches!(export, "bounce" | NONSENSE);
            if export == NONSENSE {
                expression += NONSENSE;
                continue;
            }
            let (key, at) = (format!("{key}.{}", payments.len()), expression.len());
            expression += &format!("{}.{export}(\"{key}\")", BANKS[bank]);
            if export != "unpaid" {
                payments.push(Payment::new(bank, export, key, at, !is_doomed));
            }
        }
        let body = json!({ "expression": expression }).to_string();
        Self { key, path: "/v1/expressions?wait=1".into(), body, payments, is_doomed }
    }
}
