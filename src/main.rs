//! The `causet` command: all of it is in the library, which is compiled once for the command and the tests.

/// Most of what a request allocates is freed by another thread, which the system's allocator is slow at.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    causet::cli::run()
}
