//! `Halt`, the message that stops an actor. Every actor handles it.

/// Node → every actor: stops the actor at once and leaves its requests unanswered, as a crash
/// would. Actors keep each other alive by holding channels to each other, so they never stop
/// without this message.
#[derive(Debug, Clone, Copy)]
pub struct Halt;
