//! Programs may match the public enums of the libraries without a wildcard. So an enum that was released
//! without `#[non_exhaustive]` gains no variant, and no variant gains a field: what is new gets a method or a
//! type of its own.

/// Matches each enum by the variants and fields that it was released with.
macro_rules! released {
    ($($($path:ident)::+ = $($variant:ident $(($($value:tt)*))? $({ $($field:ident),* })?)|+ $(, $rest:tt)?;)*) => {
        $(const _: fn(&$($path)::+) = |value| {
            use $($path)::+ as Enum;
            match value {
                $(Enum::$variant $(($($value)*))? $({ $($field: _),* })? => {})+
                $($rest => {})?
            }
        };)*
    };
}

released! {
    quorate_dag::DriveError = Deadline { unfinished } | Panicked { node, message }
        | InFlightElsewhere { count };
    quorate_dag::ErrorKind = EmptyExpression | UnexpectedEnd | UnclosedParenthesis
        | UnmatchedParenthesis | ExpectedOperand { found } | ExpectedOperator { found }
        | UnexpectedCharacter { found } | MalformedNumber | MalformedText | ExpectedNumber | ExpectedText
        | ReservedCall { name } | UnknownFunction { name } | WrongOperands { name, least, most, found }
        | TooLong { limit } | TooManyNodes { limit } | TooDeep { limit } | TooManyDigits { limit }
        | UnknownParameter { name } | DivisionByZero | FractionalExponent | Failed(_) | NotFinite
        | Overflow { limit }, _;
    quorate_dag::BuiltIn = Add | Sub | Mul | Div | Pow | Min | Max | Abs | Floor | Ceil | Round, _;
    quorate_dag::Function = Add | Sub | Mul | Div;
    quorate_dag::NodeError = DivisionByZero | Overflow { limit } | FractionalExponent
        | ExpectedNumber | Failed(_);
    quorate_dag::DagError = UnknownNode { node, nodes } | Cycle { nodes } | TooLarge { count, limit };
    quorate_dag::ValueError = Malformed { span } | TooManyDigits { span, limit }
        | DivisionByZero { span };
    quorate_dag::WireError = TooManyDigits { bytes, limit } | NotCanonical;
    quorate_dag::Operand = Value(_) | Parameter(_) | Node(_);
    quorate_dag::NodeState = Waiting | Ready | InFlight | Returned | Done | Failed | Cancelled;
    quorate_dag::OnFailure = Retry | Continue | Stop;
    quorate_dag::RunError = UnknownNode { node, nodes } | NotStarted { node } | NotReady { node, state };
    quorate_dag::RestoreError = Version { found } | OtherGraph | Damaged { at };
}

released! {
    quorate_pbft::InvalidBackup = Malformed { field } | Format(_) | Configuration(_) | Unproven;
    quorate_pbft::client::SubmitRefused = WindowFull { in_flight, limit } | TooLarge { bytes, limit }
        | NoHistory;
    quorate_pbft::client::ClientAction = Send { to, message } | Broadcast { message } | Outcome(_)
        | Disagreed { replica, sequence } | Succession(_);
    quorate_pbft::crypto::Principal = Replica(_) | Client(_);
    quorate_pbft::crypto::Kind = Request | PrePrepare | Prepare | Commit | Reply | Checkpoint | Seal
        | ViewChange | NewView | Status | Fetch | Data | NewKey | Vouch | MetaData | Busy | Stable | Want
        | Body | Committed | Configured | Succession | Doubt | Versions | Batch | Operation | Outcome | Page
        | Partition | State | Leaf | Branch | Root | Configuration | Reconfigure;
    quorate_pbft::crypto::DigestAlgorithm = Sha256 | Blake3 | Md5;
    quorate_pbft::crypto::InvalidIdentity = Bits { bits } | Generation { bits, source } | Pkcs8(_) | Key(_);
    quorate_pbft::crypto::InvalidPublicKey = Der { bytes } | Bits { bits };
    quorate_pbft::crypto::KeyRefused = Sender(_) | OldEpoch { sender, epoch, known }
        | Conflict { sender, epoch } | Signature(_) | LowOrder(_);
    quorate_pbft::crypto::TagRefused = NoSession(_) | Length { bytes, expected } | Mismatch(_);
    quorate_pbft::evidence::Evidence = Provable(_) | Local { configuration, misbehaviour };
    quorate_pbft::evidence::Lie = ConflictingViewChanges { view, both } | WrongViewChange { view, message }
        | ConflictingNewViews { view, both } | WrongNewView { view, message }
        | ConflictingStates { sequence, both } | WrongState { said, certificate } | ConflictingReceipts(_);
    quorate_pbft::evidence::InvalidProof = Group | Configuration { found, expected } | Culprit(_)
        | Signature(_) | Innocent(_) | Certificate | Receipt(_) | Message(_) | Format(_)
        | Malformed { field };
    quorate_pbft::group::Permutation = Identity | Seeded;
    quorate_pbft::group::InvalidConfiguration = ReplicaCount { f, count } | Faults { f }
        | ClientCount { count, limit } | Limit { field, value, min, max } | Malformed { field }
        | Version { version };
    quorate_pbft::journal::Damage = Header | Format(_) | Owner { found, expected }
        | Record { position, offset } | Unreadable { position, offset, source };
    quorate_pbft::journal::SyncPolicy = Data | Process;
    quorate_pbft::journal::JournalFailed = Missing { path } | Exists { path } | Damaged { path, source }
        | Gap { path, found, expected } | Io { path, source };
    quorate_pbft::membership::ReconfigureRefused = Malformed | NoOperator | Signature | OtherBase | Index
        | Count | KnownKey | Pending;
    quorate_pbft::membership::InvalidSuccession = Number { found, known } | Order { number, source }
        | Votes { number } | Start { number, start } | Malformed { field };
    quorate_pbft::message::Message = Request(_) | PrePrepare(_) | Vouch(_) | Doubt(_) | Prepare(_) | Commit(_)
        | Reply(_) | Busy(_) | Checkpoint(_) | Seal(_) | Status(_) | Fetch(_) | MetaData(_) | Data(_)
        | Stable(_) | ViewChange(_) | NewView(_) | Want(_) | Body(_) | Committed(_) | Configured(_)
        | Succession(_) | Versions(_);
    quorate_pbft::message::Ending = Done | Panicked | NotReadOnly | TooLarge;
    quorate_pbft::message::Content = Full(_) | Digest(_);
    quorate_pbft::message::Progress = Empty | PrePrepared | Prepared | Committed;
    quorate_pbft::message::Space = Protocol | Service;
    quorate_pbft::message::Proof = Authenticator(_) | Tag(_) | Signature(_) | Nothing;
    quorate_pbft::message::Refused = Form(_) | Sender { kind, sender } | Proof { kind, source } | Signature(_)
        | Operations(_) | Padded(_);
    quorate_pbft::message::Form = Tag | Authenticator | Signature | Nothing;
    quorate_pbft::message::wire::Malformed = Protobuf { what, source } | Missing { field }
        | Unknown { field, value } | Length { field, length, limit };
    quorate_pbft::receipt::Differing = Roots { size } | Sizes { sequence } | Leaves { position }
        | Positions { positions };
    quorate_pbft::receipt::InvalidReceipt = Group | Configuration { found, expected }
        | Path { digests, position, size } | Sequence { leaf, root } | Quorum { count, quorum } | Signer(_)
        | Signature(_) | Content(_) | Format(_) | Malformed { field };
    quorate_pbft::replica::Action = Send { to, message } | Broadcast { message } | Append { position, record }
        | Truncate { before } | Evidence(_);
    quorate_pbft::replica::Misbehaviour = ConflictingPrePrepares { primary, view, sequence, first, second }
        | ConflictingVotes { replica, view, sequence } | OversizedBatch { primary, sequence, field }
        | WrongState { replica, sequence } | Split { sequence, states }
        | StateTooLarge { sequence, bytes_max } | UnreadableState { sequence }
        | Diverged { sequence, ours, theirs };
    quorate_pbft::replica::Ignored = Unproven | NotForUs | WrongView | OutsideWindow | Repeated | TimeAhead
        | VersionAhead | Doubted | Unsigned | Oversized | OutsideClientWindow | OldIncarnation | TooOften
        | Incomplete | Stale | Halted | Unknown;
    quorate_pbft::replica::Readiness = Ready | Changing | Transferring | Diverged | Stalled | Crossing
        | Halted | Retired;
    quorate_pbft::replica::Record = PrePrepared(_) | Prepared { view, sequence, digest }
        | Committed { view, sequence, digest } | Learned { sequence, batch } | Checkpoint { sequence, state }
        | Stable(_) | ViewChange(_) | NewView(_) | Succession(_) | Marks { bound, suspected }
        | SnapshotBegin { sequence, successions } | SnapshotPages { pages } | SnapshotEnd(_);
    quorate_pbft::replica::RecoveryFailed = MissingBatch { position, sequence }
        | Contradiction { position, sequence } | Snapshot { sequence } | Diverged { sequence, before, now }
        | Version { version } | View { position } | Gap { position, previous };
    quorate_pbft::runtime::ClientFailed = Configuration(_) | Identity(_) | Refused(_) | Deadline(_) | Panicked
        | ResultLost(_) | NoReceipt(_) | Reconfigure(_) | Io(_) | Ended;
    quorate_pbft::runtime::ServeFailed = Configuration(_) | Genesis(_) | Succession(_)
        | Member { number, replica } | Identity(_) | Journal(_) | Recovery(_) | Io(_) | Panicked | Abort;
    quorate_pbft::sim::Adversary = Silence | Equivocation | WrongResults | HalfTruths | WrongCheckpoints
        | HiddenViewChanges | WrongPages | SelectiveTags | Replay | ForgedCertificates | Slowness
        | ViewChangeStorm | Flood | Twins | VotesForAll | Censorship | WrongTime | StuffedBatches | Amnesia
        | OldEpochs | WrongOperations | Padding | Favouritism;
    quorate_pbft::sim::byzzfuzz::Fault = Network { round, side } | Process { round, replica, to, seed };
    quorate_pbft::sim::checker::Violation = Order { replica, sequence } | State { replica, sequence }
        | Unasked { replica, sequence, client } | Twice { client, first, second } | Lost { client, sequence }
        | Answer { client, sequence } | OldEpoch { replica } | Unproven { replica, what, sequence }
        | Unbounded { replica, what, held, most } | TooLong { replica, what, bytes, most }
        | Premature { replica, what, sequence } | Slander { accuser, accused } | Disagreed { client, accused }
        | Unconvincing { accuser, accused, why } | Contradiction { replica, what, sequence };
    quorate_pbft::sim::checker::linearizability::Objection = Inexplicable(_) | Undecided(_);
    quorate_pbft::sim::kv::Operation = Get { key } | Put { key, value, ttl } | Delete { key }
        | Swap { key, expected, value, ttl } | List { prefix, after, limit };
    quorate_pbft::sim::kv::Expected = Absent | Version(_) | Value(_);
    quorate_pbft::sim::kv::Answer = Held(_) | Written(_) | Differs(_) | Deleted(_)
        | Listed { entries, resume } | Refused(_);
    quorate_pbft::sim::kv::Refusal = Malformed | Key(_) | Value(_);
    quorate_pbft::sim::kv::run::Reason = Objection(_) | Violation(_) | NoAnswer(_) | Panicked { client }
        | Stuck { open };
    quorate_pbft::sim::run::Reason = Violation(_) | Stuck { open, places } | Count { client, name, count }
        | Forgotten { replica, client, name } | Receipt { client, name } | Panicked { message };
    quorate_pbft::sim::schedule::Scheme = Faults | ByzzFuzz;
    quorate_pbft::sim::schedule::Step = Submit { client, name, size, receipt } | Read { client, name }
        | Wait(_) | Crash(_) | Restart(_) | RestartClient(_) | Cut(_) | Mend | Weather(_)
        | Clock { replica, leap, ticks } | Disk { replica, least, most } | Withhold { client, replicas }
        | Lie(_) | Refresh | Strike(_) | Away(_);
    quorate_pbft::sim::schedule::ScheduleError = Line { line, text } | NoGroup;
    quorate_pbft::sim::script::ScriptError = Command { line, command } | NoGroup { line };
}

released! {
    quorate_scaler::Reason = Steady | InvalidSample | LayerLong | PodIdle | Utilisation | LayerLength
        | Concurrency | Panic | BacklogPerPod | Model | Forecast | Margin | Backlog | BurstFloor | Standing
        | Expected | Hold | SmallStep | PodsMin | PodsMax | StepUp | StepDown | ChangeBudget | Paused
        | Fallback | FirstRequest | KeepAlive | ScaledToZero, _;
    quorate_scaler::InvalidLimits = Pods { pods_min, pods_max } | Changes { value }
        | Fallback { pods, pods_min, pods_max };
    quorate_scaler::policy::QueueModel = PerPod | Pooled;
    quorate_scaler::policy::Name = Threshold | Hpa80 | Hpa50 | Keda5 | Keda1 | Kpa | TargetTracking
        | Dc2PerPod | Dc2Pooled | CandidateLean | CandidateBalanced | CandidateStrict | Lean | Balanced
        | Strict, _;
    quorate_scaler::policy::AnyPolicy = Threshold(_) | Hpa(_) | Keda(_) | Kpa(_) | TargetTracking(_) | Dc2(_)
        | Predictive(_), _;
    quorate_scaler::policy::AnyState = Threshold(_) | Hpa(_) | Keda(_) | Kpa(_) | TargetTracking(_) | Dc2(_)
        | Predictive(_), _;
    quorate_scaler::sim::TraceError = Count { line, text } | Time { line, text }
        | BinWidth { line, text } | Repeated { line, text } | Step { line, text, width }
        | Ambiguous { line, text } | Columns { line, text } | Arrivals { line, text } | Json | Empty
        | Long { seconds };
    quorate_scaler::sim::Service = Exponential | Deterministic;
    quorate_scaler::sim::WorkloadError = NoLoad | Requests { requests };
}

released! {
    quorate_function::message::Outcome = Ok | Refused | Unknown;
    quorate_group::Outcome = Output(_) | Failure(_) | NotExecuted(_);
    quorate_group_client::Outcome = Output(_) | Failure(_) | NotExecuted(_);
}

/// Two cases that were released later are constants.
#[expect(deprecated, unreachable_patterns, reason = "released programs have these matches")]
const _: fn(quorate_pbft::Readiness) = |readiness| {
    use quorate_pbft::Readiness as Enum;
    match readiness {
        Enum::Ready | Enum::Starting | Enum::Changing | Enum::Transferring | Enum::Diverged => {}
        Enum::Stalled | Enum::Crossing | Enum::Halted | Enum::Outdated | Enum::Retired => {}
    }
};
