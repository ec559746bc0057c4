//! The message that every actor receives.

/// Node → every actor: stops the actor at once and leaves its requests unanswered, as a crash
/// would. Actors keep each other alive by holding channels to each other, so they never stop
/// without this message.
#[derive(Debug, Clone, Copy)]
pub struct Halt;
