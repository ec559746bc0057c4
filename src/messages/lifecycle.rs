//! The message that every actor receives.

/// Node → every actor: stops the actor at once and leaves its requests unanswered, as a crash
/// would. Actors hold edges to each other, so they would never stop by themselves.
#[derive(Debug, Clone, Copy)]
pub struct Halt;
