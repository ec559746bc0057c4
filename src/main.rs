//! The `causet` command. All of its code is in the library, so that the tests can share one build.

/// Replaces the system allocator, which is slow at freeing memory that another thread allocated. A
/// request frees most of its memory in that way.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    causet::cli::run()
}
