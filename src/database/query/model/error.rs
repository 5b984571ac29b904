//! Statement errors.

use std::fmt;

use crate::model::temporal::Problem;

/// A statement that cannot be run, or that ended early.
///
/// The statement's earlier writes stay in its transaction, which the caller must roll back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// Neo4j's status code. Drivers decide by it whether to try again.
    pub code: &'static str,
    /// What, where, and what to do next.
    pub message: String,
    /// openCypher's name for the error, or empty if it has none.
    pub detail: &'static str,
    /// When it was found.
    pub phase: Phase,
    /// Where it is in the statement, if it is in one place.
    pub position: Option<Position>,
}

/// When an error is detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Before anything is read or written.
    Compile,
    /// While the statement runs.
    Run,
}

/// A position in a statement's text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The byte offset.
    pub offset: usize,
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1.
    pub column: usize,
}

impl Position {
    pub(crate) fn in_text(text: &str, offset: usize) -> Self {
        let before = text.get(..offset).unwrap_or(text);
        let line = before.rsplit('\n').next().unwrap_or_default();
        Self { offset, line: before.matches('\n').count() + 1, column: line.chars().count() + 1 }
    }
}

impl Error {
    pub(crate) const ARGUMENT: &'static str = "Neo.ClientError.Statement.ArgumentError";
    pub(crate) const ARITHMETIC: &'static str = "Neo.ClientError.Statement.ArithmeticError";
    #[doc(hidden)]
    pub const CONSTRAINT: &'static str = "Neo.ClientError.Schema.ConstraintValidationFailed";
    #[doc(hidden)]
    pub const DATABASE: &'static str = "Neo.DatabaseError.Statement.ExecutionFailed";
    pub(crate) const ENTITY: &'static str = "Neo.ClientError.Statement.EntityNotFound";
    #[doc(hidden)]
    pub const MEMORY: &'static str = "Neo.ClientError.General.TransactionOutOfMemoryError";
    pub(crate) const PARAMETER: &'static str = "Neo.ClientError.Statement.ParameterMissing";
    pub(crate) const PROCEDURE: &'static str = "Neo.ClientError.Procedure.ProcedureNotFound";
    pub(crate) const PROCEDURE_FAILED: &'static str = "Neo.ClientError.Procedure.ProcedureCallFailed";
    #[doc(hidden)]
    pub const SEMANTIC: &'static str = "Neo.ClientError.Statement.SemanticError";
    /// By this code applications recognise a server with one database.
    #[doc(hidden)]
    pub const UNSUPPORTED_ADMINISTRATION: &'static str =
        "Neo.ClientError.Statement.UnsupportedAdministrationCommand";
    pub(crate) const SYNTAX: &'static str = "Neo.ClientError.Statement.SyntaxError";
    pub(crate) const TYPE: &'static str = "Neo.ClientError.Statement.TypeError";

    /// A syntax error.
    pub(crate) fn syntax(detail: &'static str, offset: usize, message: impl Into<String>) -> Self {
        Self::compile(Self::SYNTAX, detail, offset, message)
    }

    /// A compile-time error.
    pub(crate) fn compile(
        code: &'static str,
        detail: &'static str,
        offset: usize,
        message: impl Into<String>,
    ) -> Self {
        let position = Some(Position { offset, ..Position::default() });
        Self { code, message: message.into(), detail, phase: Phase::Compile, position }
    }

    /// A run-time error.
    pub(crate) fn run(code: &'static str, detail: &'static str, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), detail, phase: Phase::Run, position: None }
    }

    pub(crate) fn missing_parameter(name: &str) -> Self {
        let message = format!("Expected a parameter ${name}: send its value along with the statement");
        Self { phase: Phase::Compile, ..Self::run(Self::PARAMETER, "MissingParameter", message) }
    }

    /// An argument of a type that an operator or function does not take.
    pub(crate) fn type_mismatch(message: impl Into<String>) -> Self {
        Self::run(Self::TYPE, "InvalidArgumentValue", message)
    }

    /// An argument of the right type that a function or procedure does not take.
    pub(crate) fn argument(message: impl Into<String>) -> Self {
        Self::run(Self::ARGUMENT, "InvalidArgumentValue", message)
    }

    /// Whether an operator or a function has refused a value.
    pub(crate) fn is_of_value(&self) -> bool {
        matches!(self.code, Self::TYPE | Self::ARGUMENT | Self::ARITHMETIC)
    }

    /// Computes the line and column, and adds them to the message.
    pub(crate) fn locate(mut self, text: &str) -> Self {
        let Some(position) = &mut self.position else { return self };
        *position = Position::in_text(text, position.offset);
        self.message = format!("{} (line {}, column {})", self.message, position.line, position.column);
        self
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        Self { code: failure.code, message: failure.message, detail: "", phase: Phase::Run, position: None }
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        match problem {
            Problem::Type(message) => Self::type_mismatch(message),
            Problem::Argument(message) => Self::run(Self::ARGUMENT, "InvalidArgumentValue", message),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// An error of the graph, which ends the statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Neo4j's status code. Drivers decide by it whether to retry.
    pub code: &'static str,
    /// What, where, and what to do next.
    pub message: String,
}

impl Failure {
    pub(crate) fn no_history() -> Self {
        Self { code: Error::SEMANTIC, message: "This graph keeps no history".into() }
    }

    /// The error for batches inside an explicit transaction, which a statement cannot commit.
    #[doc(hidden)]
    pub fn no_batches() -> Self {
        // Libraries look for the words "tried to execute in an explicit transaction", and then repeat the statement by itself.
        let message = "CALL { } IN TRANSACTIONS commits by itself, but you tried to execute in an explicit transaction: run it outside of a transaction".to_owned();
        Self { code: Error::SEMANTIC, message }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_and_columns_count_from_one() {
        let text = "MATCH (é)\nRETURN x";
        for (offset, line, column) in [(0, 1, 1), (9, 1, 9), (11, 2, 1), (18, 2, 8), (99, 2, 9)] {
            let error = Error::syntax("", offset, "?").locate(text);
            assert_eq!(error.position, Some(Position { offset, line, column }), "{offset}");
            assert_eq!(error.message, format!("? (line {line}, column {column})"));
        }
    }
}
