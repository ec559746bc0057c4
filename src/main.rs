//! The `causet` command. All of its code is in the library, so that the tests can share one build.

/// Most allocations of a request are freed on another thread, which the system allocator does
/// slowly.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    causet::cli::run()
}
