//! Executable specifications, without messages, timers or flow control.
//!
//! A specification is a state with actions. Each action names the preconditions that it needs, and checks the properties that it could
//! break. The simulator maps every step of the real code to actions (*refinement*). The tests of this crate explore the specification alone
//! with Stateright: with all preconditions no property fails, and without any one of them a property does.

#![forbid(unsafe_code)]

/// Defines the enum `Rule` from the name and the text of each precondition.
macro_rules! rules {
    ($($name:ident $text:literal,)*) => {
        /// A precondition of an action.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Rule {
            $(#[doc = $text] $name,)*
        }

        impl Rule {
            /// All preconditions.
            pub const ALL: &'static [Self] = &[$(Self::$name),*];
        }

        impl std::fmt::Display for Rule {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(match self { $(Self::$name => $text,)* })
            }
        }
    };
}

pub mod commit;
pub mod raft;

/// Why an action is not a step of a specification. `R` names its preconditions, and `P` its properties.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Breach<R, P> {
    /// The action has no meaning in this state, such as a commit by a follower.
    Undefined(&'static str),
    /// A precondition does not hold.
    Rule(R),
    /// The action is allowed, and breaks a property.
    Property(P),
}
