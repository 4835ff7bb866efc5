//! The error of what may fail in many ways, none of which its caller tells apart.

/// Why an engine can't be opened or used, in one line.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;
