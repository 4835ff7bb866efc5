//! The platform's own kinds of error. Those of expressions and modules belong to their crates.
//!
//! Records and responses have the name of a kind, because a later version may know more of them.

macro_rules! kinds {
    ($($variant:ident = $name:literal, $status:literal, $title:literal;)*) => {
        /// A kind of error.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum ProblemKind {
            $(#[doc = $title] $variant,)*
        }

        /// Each kind with its name, its HTTP status and its title, in the order of the variants.
        const KINDS: &[(ProblemKind, &str, u16, &str)] = &[$((ProblemKind::$variant, $name, $status, $title)),*];
    };
}

kinds! {
    MalformedBody = "malformed-body", 400, "The body is malformed";
    EncodedBody = "encoded-body", 415, "The body is compressed";
    MalformedQuery = "malformed-query", 400, "The query string is malformed";
    MalformedIdempotencyKey = "malformed-idempotency-key", 400, "The Idempotency-Key is malformed";
    MalformedPath = "malformed-path", 400, "The path is malformed";
    MalformedId = "malformed-id", 404, "The id is not a UUID";
    Unauthorized = "unauthorized", 401, "A valid token is required";
    Forbidden = "forbidden", 403, "The token does not allow this";
    ForeignPage = "foreign-page", 403, "This web page may not use the gateway";
    Forwarded = "forwarded", 403, "A gateway without tokens serves no proxy";
    TooManyRequests = "too-many-requests", 429, "The caller has reached its rate limit";
    OverShare = "over-share", 429, "The caller or the function has its share of the platform";
    UnknownId = "unknown-id", 404, "No request has this id";
    Expired = "expired", 410, "The request has expired";
    NoReceipt = "no-receipt", 404, "The request has no receipt";
    UnknownFault = "unknown-fault", 404, "No fault has this id";
    NoProof = "no-proof", 404, "The fault has no proof";
    UnknownPod = "unknown-pod", 404, "No pod has this name";
    UnknownQueue = "unknown-queue", 404, "No queue has this name";
    UnknownTrigger = "unknown-trigger", 404, "No trigger has this name";
    UnknownFunction = "unknown-function", 404, "No function has this name";
    UnknownVersion = "unknown-version", 404, "The function has no such version";
    VersionInUse = "version-in-use", 409, "The version is current";
    KeepsState = "keeps-state", 409, "The function keeps state";
    NoState = "no-state", 404, "There is no such state";
    NotDeployable = "not-deployable", 422, "This can't be deployed";
    NotFound = "not-found", 404, "There is no such path";
    MethodNotAllowed = "method-not-allowed", 405, "The method is not allowed here";
    BodyTimeout = "body-timeout", 408, "The body did not arrive in time";
    NotAProgram = "not-a-program", 404, "The function is not a program";
    MalformedAnswer = "malformed-answer", 502, "The program's answer is malformed";
    BodyTooLarge = "body-too-large", 413, "The body is too large";
    GraphTooLarge = "graph-too-large", 413, "The graph is too large to show";
    RecordTooLarge = "record-too-large", 413, "The request is too large to store";
    MalformedParameter = "malformed-parameter", 422, "A parameter is not a number";
    WrongOperands = "wrong-operands", 422, "Wrong operands";
    NotAReplica = "not-a-replica", 422, "Only replicas can lie";
    TooManyDigitsAsked = "too-many-digits-asked", 422, "The result would have too many digits";
    ReceiptUnavailable = "receipt-unavailable", 422, "No replicas can sign the receipt";
    IdempotencyKeyReused = "idempotency-key-reused", 422, "The Idempotency-Key belongs to another request";
    Deadline = "deadline", 504, "The request was not answered by its deadline";
    FunctionUnavailable = "function-unavailable", 504, "No worker answered";
    Overloaded = "overloaded", 503, "The platform is at its capacity";
    DatabaseFull = "database-full", 503, "The database is full";
    Unavailable = "unavailable", 503, "The platform is not available";
    Stopped = "stopped", 503, "The function waits for an operator";
    NotRestorable = "not-restorable", 422, "This can't become the state";
    OutcomeUnknown = "outcome-unknown", 500, "The request may have taken effect";
    AnswerForgotten = "answer-forgotten", 410, "The answer to a call is no longer kept";
    Undone = "undone", 410, "A restore has undone the request";
    NotListable = "not-listable", 501, "The requests can't be listed";
    Trap = "trap", 500, "The function crashed";
    Internal = "internal", 500, "The gateway failed";
    Failed = "failed", 422, "Failed";
    TooLarge = "too-large", 422, "Too large";
    FunctionRemoved = "function-removed", 422, "Function removed";
    OutboxFull = "outbox-full", 422, "The function's outbox is full";
    UnknownMessage = "unknown-message", 404, "The outbox has no such message or receiver";
}

/// What an error means for the client. Exit codes and retries follow from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consequence {
    /// The request has to change.
    Refused,
    /// It was not accepted, and may be sent again at a lower rate.
    OverRate,
    /// It was not accepted, and may be sent again soon.
    Passing,
    /// It has timed out, or may have taken effect.
    Unfinished,
    /// The platform or the function has failed.
    Broken,
}

impl ProblemKind {
    /// The kind with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        KINDS.iter().find(|(_, known, ..)| *known == name).map(|(kind, ..)| *kind)
    }

    /// Its name in records and responses.
    #[must_use]
    pub const fn name(self) -> &'static str {
        KINDS[self as usize].1
    }

    /// Its HTTP status.
    #[must_use]
    pub const fn status(self) -> u16 {
        KINDS[self as usize].2
    }

    /// The title of its problem document (RFC 9457).
    #[must_use]
    pub const fn title(self) -> &'static str {
        KINDS[self as usize].3
    }
}

impl PartialEq<ProblemKind> for String {
    fn eq(&self, kind: &ProblemKind) -> bool {
        self == kind.name()
    }
}

impl Consequence {
    /// That of a response. For a kind that this version does not know, the status decides alone.
    #[must_use]
    pub fn of(kind: &str, status: u16) -> Self {
        match (ProblemKind::named(kind), status) {
            (Some(ProblemKind::OutcomeUnknown), _) | (_, 504) => Self::Unfinished,
            (_, 429) => Self::OverRate,
            (_, 400..500) => Self::Refused,
            (_, 503) => Self::Passing,
            _ => Self::Broken,
        }
    }
}
