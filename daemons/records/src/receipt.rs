//! Receipts of expressions, which anyone can verify without access to the platform.
//!
//! A receipt contains the expression, its result, and for every operation of its plan the operands, the
//! result and the [`Receipt`] of the set that executed it. The verifier plans the expression again and checks
//! that every operand is a number in the text, a parameter or the result of a previous operation, and that at
//! least 2f+1 replicas of a set have signed each operation with its result. Every field of a receipt is
//! checked.
//!
//! Signatures don't prove that the signers belong to the platform. For that, the verifier needs the sets'
//! public keys from a trusted source ([`ReplicaKeys`], `quorate keys show --json`).

mod audit;
#[cfg(test)]
mod tests;

pub use audit::{Audit, AuditError, ContradictorySet};

use crate::deployed::{self, external};
use bytes::Bytes;
use quorate_dag::{
    Expression, ExpressionError, Functions, Limits, NodeId, Operand, Parameters, Plan, Value, ValueError,
};
use quorate_formats::{
    function::{
        Answer, Call, Function, Operation,
        state::{CALLER_BYTES_MAX, CallId, StateCall, StateOperation},
    },
    hex,
    text::utf8,
};
use quorate_pbft::{
    group::Configuration,
    membership::{Chain, InvalidSuccession},
    receipt::{InvalidReceipt, Receipt},
};
use quorate_request::{Callee, FunctionLimits, Request};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The version of the format.
const FORMAT: u32 = 2;

/// The receipt of an expression, as stored in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExpressionReceipt {
    /// The version of the format.
    format: u32,
    /// [`Plan::VERSION`] of the program that planned the expression.
    plan_version: u32,
    /// The expression.
    expression: String,
    /// The values of its names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    parameters: BTreeMap<String, String>,
    /// The number of decimal places to which the result is rounded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    digits: Option<u32>,
    /// The request's id, which is a part of calls of functions that keep state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    request: Option<Uuid>,
    /// The name of the token that the request came with, which these functions see.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    caller: String,
    /// The largest allowed number of digits of a value, which is a part of every operation.
    digits_max: u32,
    /// The result.
    result: String,
    /// The deployed functions that the expression calls.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    functions: BTreeMap<String, DeployedCode>,
    /// The former and current members of each set's PBFT group ([`Chain`]), hexadecimal.
    sets: BTreeMap<String, String>,
    /// Every operation, by its number in the plan.
    operations: Vec<SignedOperation>,
}

/// A deployed function. The signed operations contain all of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct DeployedCode {
    /// Its module's digest, hexadecimal.
    sha256: String,
    /// The digest that identifies the values of its environment variables, hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    environment: Option<String>,
    /// The function that the module exports.
    export: String,
    /// The number of operands.
    operands: u8,
    /// Whether it takes a text and returns one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_text: bool,
    /// Whether it returns a number although it takes a text.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    returns_number: bool,
    /// The version since which its module keeps state, if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    state: Option<u32>,
    /// What each call may use.
    limits: FunctionLimits,
}

impl DeployedCode {
    fn of(callee: &Callee) -> Self {
        let Callee { export, operands, is_text, returns_number, state, sha256, environment, limits, .. } =
            callee.clone();
        Self { sha256, environment, export, operands, is_text, returns_number, state, limits }
    }

    /// The version's number does not matter, because the module is identified by its digest.
    fn callee(&self) -> Callee {
        let Self { sha256, environment, export, operands, is_text, returns_number, state, limits } =
            self.clone();
        let (version, content_type) = (0, None);
        Callee {
            version,
            export,
            operands,
            is_text,
            returns_number,
            state,
            content_type,
            sha256,
            environment,
            limits,
        }
    }
}

/// One operation with its proof.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SignedOperation {
    function: String,
    /// The operands of a built-in function. A function with one operand has the same value in both fields.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    left: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    right: String,
    /// The operands of a deployed function.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    operands: Vec<String>,
    result: String,
    set: String,
    /// A [`Receipt`], hexadecimal.
    receipt: String,
}

/// The public keys of each set's first replicas, as printed by `quorate keys show --json`. The keys of later
/// members are proven by signatures of the former ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaKeys {
    /// For each set the keys of its replicas in the order of their indices, as hexadecimal DER
    /// (SubjectPublicKeyInfo).
    pub sets: BTreeMap<String, Vec<String>>,
}

/// The proof of one operation, as collected by a scheduler.
#[derive(Clone, Copy, Debug)]
pub struct OperationProof<'a> {
    /// The operation's value.
    pub value: &'a Value,
    /// The set that executed it.
    pub set: &'a str,
    /// Its longest known PBFT [`Chain`].
    pub chain: &'a [u8],
    /// The PBFT receipt's bytes.
    pub receipt: &'a [u8],
}

/// The content of a verified receipt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct VerifiedReceipt {
    /// The expression.
    pub expression: String,
    /// The values of its names in lowest terms, as used by the operations.
    pub parameters: BTreeMap<String, String>,
    /// Its result.
    pub result: String,
    /// The number of operations. All of them are signed.
    pub operations: usize,
    /// The sets that executed them.
    pub sets: Vec<String>,
    /// The SHA-256 of each deployed function's module, by the function's name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub modules: BTreeMap<String, String>,
    /// The digest that identifies the values of each function's environment variables, by the function's name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub environments: BTreeMap<String, String>,
    /// For each function that keeps state, the position of its last call in the history of its set. It tells which of two
    /// receipts about the same set is the later one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub positions: BTreeMap<String, u64>,
    /// Who signed each operation, by its number in the plan.
    pub signatures: Vec<SignedResult>,
    /// Whether the signers have the keys that the verifier provided. Otherwise the receipt is only
    /// consistent: anybody could have signed it.
    pub trusted: bool,
}

/// The verified result of one operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct SignedResult {
    /// The result.
    pub result: String,
    /// The set that executed the operation.
    pub set: String,
    /// The position of the operation in the history of the set.
    pub position: u64,
    /// The indices of the replicas that signed.
    pub replicas: Vec<u32>,
    /// The number of replicas that the set had.
    pub of: usize,
}

/// Why a receipt is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ReceiptError {
    /// The file is not a receipt.
    #[error("not a receipt: {0}")]
    Malformed(#[from] serde_json::Error),
    /// The receipt has another version.
    #[error("unknown {field} {found}; this version verifies {expected}")]
    Version {
        /// The field with the version.
        field: &'static str,
        /// The version in the receipt.
        found: u32,
        /// The version that this program supports.
        expected: u32,
    },
    /// The expression is invalid.
    #[error("the expression is invalid: {}", .0.kind)]
    Expression(#[from] ExpressionError),
    /// A parameter is not a number or is not used, or a name of the expression has no value.
    #[error("parameter `{0}` is not a number, or the expression does not use it")]
    Parameter(String),
    /// The number of operations differs from that of the expression.
    #[error("the expression has {planned} operations, but the receipt has {found}")]
    Operations {
        /// The number in the plan.
        planned: usize,
        /// The number in the receipt.
        found: usize,
    },
    /// The description of a function is invalid, or the expression does not call it.
    #[error("the description of function `{0}` is invalid, or the expression does not call it")]
    Function(String),
    /// An operation differs from the plan.
    #[error("operation {node}: {field} is `{found}`, expected `{expected}`")]
    Operation {
        /// The operation's number.
        node: usize,
        /// What differs.
        field: &'static str,
        /// The value in the receipt.
        found: String,
        /// The value in the plan.
        expected: String,
    },
    /// An operation's result is not a number in canonical form.
    #[error("operation {node}: the result `{found}` is not a number in the platform's format")]
    Value {
        /// The operation's number.
        node: usize,
        /// The value in the receipt.
        found: String,
    },
    /// An operation's receipt is invalid.
    #[error("operation {node}: {source}")]
    Receipt {
        /// The operation's number.
        node: usize,
        /// Why.
        source: InvalidReceipt,
    },
    /// A field is not hexadecimal.
    #[error("{0} is not lower-case hexadecimal")]
    Hexadecimal(&'static str),
    /// A set is used without a description, or described without being used.
    #[error("worker set `{0}` lacks its members, or did not execute any operation")]
    Set(String),
    /// The proof of a set's members is invalid.
    #[error("worker set `{set}`: {source}")]
    Chain {
        /// The set.
        set: String,
        /// Why.
        source: InvalidSuccession,
    },
    /// A set's keys differ from the verifier's keys.
    #[error("the replicas of worker set `{0}` do not have the given keys")]
    Keys(String),
    /// The result differs from that of the last operation.
    #[error("the result is `{found}`, but the operations yield `{expected}`")]
    Result {
        /// The result in the receipt.
        found: String,
        /// The last operation's result.
        expected: String,
    },
}

impl ExpressionReceipt {
    /// Creates a receipt from a scheduler's evidence; `None` if the evidence of an operation is missing.
    #[must_use]
    pub fn assemble<'a>(
        id: Uuid,
        request: &Request,
        plan: &Plan,
        digits_max: u32,
        result: &str,
        evidence: impl Fn(NodeId) -> Option<OperationProof<'a>>,
    ) -> Option<Self> {
        let limits = limits(digits_max);
        let parameters: BTreeMap<_, _> = plan
            .parameters()
            .map(|name| Some((name.to_owned(), request.parameters.get(name)?.clone())))
            .collect::<Option<_>>()?;
        let text = |operand: Operand<'_>| match operand {
            Operand::Value(value) => Some(value.to_string()),
            Operand::Parameter(name) => Some(Value::read(&parameters[name], &limits).ok()?.to_string()),
            Operand::Node(node) => Some(evidence(node)?.value.to_string()),
        };
        let mut sets = BTreeMap::new();
        let mut operations = Vec::with_capacity(plan.len());
        for node in plan.nodes() {
            let proof = evidence(node)?;
            sets.entry(proof.set.to_owned()).or_insert_with(|| hex::encode(proof.chain));
            let operands: Option<Vec<String>> = plan.arguments(node).into_iter().map(text).collect();
            let [left, right, operands] = fields(plan, node, operands?);
            operations.push(SignedOperation {
                function: plan.function_name(node).to_owned(),
                left: left.concat(),
                right: right.concat(),
                operands,
                result: proof.value.to_string(),
                set: proof.set.to_owned(),
                receipt: hex::encode(proof.receipt),
            });
        }
        let keeps_state = request.functions.values().any(|callee| callee.state.is_some());
        Some(Self {
            format: FORMAT,
            plan_version: Plan::VERSION,
            expression: request.expression.clone(),
            parameters,
            digits: request.digits,
            request: keeps_state.then_some(id),
            caller: if keeps_state { request.caller.clone() } else { String::new() },
            digits_max,
            result: result.to_owned(),
            functions: request
                .functions
                .iter()
                .map(|(name, callee)| (name.clone(), DeployedCode::of(callee)))
                .collect(),
            sets,
            operations,
        })
    }

    /// Encodes the receipt for a file.
    #[must_use]
    pub fn to_json(&self) -> Bytes {
        let mut text = serde_json::to_vec_pretty(self).expect("plain strings and numbers serialise");
        text.push(b'\n');
        text.into()
    }

    /// Decodes a receipt's file without verifying it.
    ///
    /// # Errors
    /// When the file is not a receipt.
    pub fn from_json(text: &[u8]) -> Result<Self, ReceiptError> {
        Ok(serde_json::from_slice(&utf8(text))?)
    }

    /// Verifies the receipt. With `keys`, this proves that these replicas have signed all operations. Without
    /// them, it only checks that the receipt is consistent.
    ///
    /// # Errors
    /// Why the receipt is invalid.
    pub fn verify(&self, keys: Option<&ReplicaKeys>) -> Result<VerifiedReceipt, ReceiptError> {
        self.check_versions()?;
        let limits = limits(self.digits_max);
        let parsed = Expression::parse_with(&self.expression, &limits, &self.callable()?)?;
        let plan = parsed.plan();
        let parameters = self.parameters(&plan, &limits)?;
        let sets = self.chains(keys)?;
        if plan.len() != self.operations.len() {
            let (planned, found) = (plan.len(), self.operations.len());
            return Err(ReceiptError::Operations { planned, found });
        }

        let mut values: Vec<Value> = Vec::with_capacity(plan.len());
        let (mut positions, mut signatures) = (BTreeMap::new(), Vec::with_capacity(plan.len()));
        for (node, signed) in plan.nodes().zip(&self.operations) {
            let operands = plan.arguments(node).into_iter();
            let operands: Vec<Value> = operands.map(|operand| value(operand, &parameters, &values)).collect();
            signed.check(&plan, node, operands.iter().map(ToString::to_string).collect())?;
            let operation = self.operation(&plan, node, &operands);
            let (result, signature) = signed.verify(&operation, values.len(), self.digits_max, &sets)?;
            if self.functions.get(&signed.function).is_some_and(|code| code.state.is_some()) {
                positions.insert(signed.function.clone(), signature.position);
            }
            values.push(result);
            signatures.push(signature);
        }

        let root = value(plan.root(), &parameters, &values);
        let expected = match self.digits {
            Some(digits) if digits > self.digits_max => String::new(),
            Some(digits) => root.to_decimal(usize::try_from(digits).unwrap_or(usize::MAX)),
            None => root.to_string(),
        };
        if self.result != expected {
            return Err(ReceiptError::Result { found: self.result.clone(), expected });
        }
        Ok(VerifiedReceipt {
            expression: self.expression.clone(),
            parameters: plan
                .parameters()
                .filter_map(|name| Some((name.to_owned(), parameters.value(name)?.to_string())))
                .collect(),
            result: expected,
            operations: values.len(),
            sets: sets.into_keys().map(str::to_owned).collect(),
            modules: self.functions.iter().map(|(name, code)| (name.clone(), code.sha256.clone())).collect(),
            environments: self
                .functions
                .iter()
                .filter_map(|(name, code)| Some((name.clone(), code.environment.clone()?)))
                .collect(),
            positions,
            signatures,
            trusted: keys.is_some(),
        })
    }

    /// The functions that its expression may use.
    fn callable(&self) -> Result<Functions, ReceiptError> {
        let mut functions = Functions::built_in();
        for (name, code) in &self.functions {
            let is_called = self.operations.iter().any(|operation| operation.function == *name);
            let function = deployed::function(name, &code.callee()).filter(|_| {
                is_called
                    && digest(&code.sha256).is_some()
                    && code.environment.as_deref().is_none_or(|environment| digest(environment).is_some())
                    && code.export.len() <= 255
                    && (1..=16).contains(&code.operands)
                    && (code.state.is_none() || self.request.is_some())
                    && self.caller.len() <= CALLER_BYTES_MAX
            });
            let function = function.ok_or_else(|| ReceiptError::Function(name.clone()))?;
            functions = functions.with_external(external(name, function.id(), &code.callee()));
        }
        Ok(functions)
    }

    /// The operation that the replicas executed for a node.
    fn operation(&self, plan: &Plan, node: NodeId, operands: &[Value]) -> Bytes {
        let operands: Vec<_> = operands.iter().map(Value::to_bytes).collect();
        let digits_max = self.digits_max;
        if let Some(code) = self.functions.get(plan.function_name(node)) {
            let module = digest(&code.sha256).expect("it was checked");
            let environment = code.environment.as_deref().and_then(digest);
            let operands = operands.iter().map(Vec::as_slice).collect();
            let (export, limits) = (&*code.export, code.limits);
            let call = Call { module, environment, export, digits_max, limits, operands };
            let Some(request) = self.request.filter(|_| code.state.is_some()) else { return call.to_bytes() };
            let id = CallId { request: request.into_bytes(), node: node.get() };
            return StateOperation::Call(StateCall { id, caller: &self.caller, call }).to_bytes();
        }
        let (left, right) = (&operands[0], operands.last().expect("there is one"));
        Operation { function: plan.built_in(node), digits_max, left, right }.to_bytes()
    }

    fn check_versions(&self) -> Result<(), ReceiptError> {
        for (field, found, expected) in
            [("format", self.format, FORMAT), ("plan_version", self.plan_version, Plan::VERSION)]
        {
            if found != expected {
                return Err(ReceiptError::Version { field, found, expected });
            }
        }
        Ok(())
    }

    /// The values of the expression's names. There must be no others.
    fn parameters(&self, plan: &Plan, limits: &Limits) -> Result<Parameters, ReceiptError> {
        let used: BTreeSet<_> = plan.parameters().collect();
        let given: BTreeSet<_> = self.parameters.keys().map(String::as_str).collect();
        if let Some(name) = used.symmetric_difference(&given).next() {
            return Err(ReceiptError::Parameter((*name).to_owned()));
        }
        let read = |(name, text): (&String, &String)| {
            let wrong = |_: ValueError| ReceiptError::Parameter(name.clone());
            Ok((name.clone(), Value::read(text, limits).map_err(wrong)?))
        };
        self.parameters.iter().map(read).collect()
    }

    /// The chains of members of the sets that executed operations. There must be no others.
    fn chains(&self, keys: Option<&ReplicaKeys>) -> Result<BTreeMap<&str, Chain>, ReceiptError> {
        let used: BTreeSet<_> = self.operations.iter().map(|operation| operation.set.as_str()).collect();
        let described: BTreeSet<_> = self.sets.keys().map(String::as_str).collect();
        if let Some(set) = used.symmetric_difference(&described).next() {
            return Err(ReceiptError::Set((*set).to_owned()));
        }
        let mut chains = BTreeMap::new();
        for (set, chain) in &self.sets {
            let chain = from_hex(chain).ok_or(ReceiptError::Hexadecimal("a set's chain"))?;
            let chain = Chain::from_bytes(&chain)
                .map_err(|source| ReceiptError::Chain { set: set.clone(), source })?;
            if let Some(keys) = keys {
                keys.check(set, chain.genesis())?;
            }
            chains.insert(set.as_str(), chain);
        }
        Ok(chains)
    }
}

/// A node's operands as a receipt has them: the left one, the right one, and those of a deployed function.
fn fields(plan: &Plan, node: NodeId, mut operands: Vec<String>) -> [Vec<String>; 3] {
    if !Function::from_id(plan.graph().function(node)).is_built_in() {
        return [Vec::new(), Vec::new(), operands];
    }
    let right = operands.pop();
    // A function with one operand has the same value in both fields.
    let left = operands.pop().or_else(|| right.clone());
    [left.into_iter().collect(), right.into_iter().collect(), Vec::new()]
}

fn digest(text: &str) -> Option<[u8; 32]> {
    from_hex(text)?.try_into().ok()
}

impl SignedOperation {
    /// Checks that this is the plan's operation.
    fn check(&self, plan: &Plan, node: NodeId, operands: Vec<String>) -> Result<(), ReceiptError> {
        let [left, right, operands] = fields(plan, node, operands);
        for (field, found, expected) in [
            ("function", &self.function, plan.function_name(node).to_owned()),
            ("left operand", &self.left, left.concat()),
            ("right operand", &self.right, right.concat()),
            ("operands", &self.operands.join(", "), operands.join(", ")),
        ] {
            if *found != expected {
                let (node, found) = (node.index(), found.clone());
                return Err(ReceiptError::Operation { node, field, found, expected });
            }
        }
        Ok(())
    }

    /// Checks that its set has signed the operation with its result. Returns the result, and the operation's position in the
    /// history of the set.
    fn verify(
        &self,
        operation: &[u8],
        node: usize,
        digits_max: u32,
        sets: &BTreeMap<&str, Chain>,
    ) -> Result<(Value, SignedResult), ReceiptError> {
        let result = Value::read(&self.result, &limits(digits_max))
            .ok()
            .filter(|value| value.to_string() == self.result)
            .ok_or_else(|| ReceiptError::Value { node, found: self.result.clone() })?;
        let answer = Answer::Value(result.to_bytes().into()).to_bytes();

        let bytes = from_hex(&self.receipt).ok_or(ReceiptError::Hexadecimal("an operation's receipt"))?;
        let chain = sets.get(self.set.as_str()).ok_or_else(|| ReceiptError::Set(self.set.clone()))?;
        let invalid = |source| ReceiptError::Receipt { node, source };
        let receipt = Receipt::from_bytes(&bytes).map_err(invalid)?;
        let members = signers(chain, &receipt);
        receipt.verify_contents(members, operation, &answer).map_err(invalid)?;
        let signed = SignedResult {
            result: self.result.clone(),
            set: self.set.clone(),
            position: receipt.position,
            replicas: receipt.signers().iter().map(|replica| replica.0).collect(),
            of: members.replicas.len(),
        };
        Ok((result, signed))
    }
}

impl ReplicaKeys {
    /// Reads a file of keys.
    ///
    /// # Errors
    /// When the file does not contain keys.
    pub fn from_json(text: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(&utf8(text))
    }

    /// Checks that the first members of a set have these keys.
    pub(crate) fn check(&self, set: &str, genesis: &Configuration) -> Result<(), ReceiptError> {
        let members = genesis.replicas.iter().map(|key| hex::encode(&key.to_der()));
        let known = self.sets.get(set).is_some_and(|keys| keys.iter().cloned().eq(members));
        if known { Ok(()) } else { Err(ReceiptError::Keys(set.to_owned())) }
    }
}

/// The configuration whose members must have signed a receipt. If it is not in the chain, the verification
/// fails with a suitable error.
fn signers<'a>(chain: &'a Chain, receipt: &Receipt) -> &'a Configuration {
    chain.get(receipt.configuration).unwrap_or_else(|| chain.latest())
}

/// An operand's value. Operands precede the nodes that use them.
fn value(operand: Operand<'_>, parameters: &Parameters, values: &[Value]) -> Value {
    match operand {
        Operand::Value(value) => value.clone(),
        Operand::Parameter(name) => parameters.value(name).expect("every name was looked up").clone(),
        Operand::Node(node) => values[node.index()].clone(),
    }
}

/// The limits of the computation. Only the number of digits matters, because the text was already accepted.
fn limits(digits_max: u32) -> Limits {
    let digits = usize::try_from(digits_max).unwrap_or(usize::MAX);
    Limits { bytes: usize::MAX, nodes: usize::MAX, nesting: usize::MAX, digits }
}

/// Decodes lower-case hexadecimal. Upper case is rejected, so that the encoding is unique.
fn from_hex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text).filter(|bytes| hex::encode(bytes) == text)
}
