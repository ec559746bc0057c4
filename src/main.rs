//! The `causet` command and its allocator. All other code is in the library, so that the tests can
//! share one build.

use std::ffi::{c_int, c_long};
use std::thread;
use std::time::Duration;

/// Replaces the system allocator, which is slow at freeing memory that another thread allocated.
/// Most of a request's memory is freed by a thread that did not allocate it.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The index of `mi_option_purge_delay` among the options in `mimalloc.h`. The Rust crate has no
/// constant for it.
const PURGE_DELAY: c_int = 15;
/// How long the allocator keeps freed memory before returning that memory to the operating system.
/// With the default of one second, large requests could exhaust the memory of a small machine.
const PURGE_DELAY_MS: c_long = 10;
/// The time between forced purges, which return freed memory to the operating system. If the
/// allocator's own purging stalls, the resident memory grows for at most this long.
const FORCED_PURGE_INTERVAL: Duration = Duration::from_millis(100);

fn main() -> std::process::ExitCode {
    configure_allocator();
    causet::cli::run()
}

/// Configures the allocator to return freed memory to the operating system promptly. Setting the
/// environment variable `MIMALLOC_PURGE_DELAY` to -1 turns this off.
#[expect(unsafe_code, reason = "mimalloc has no safe interface to its options")]
fn configure_allocator() {
    unsafe extern "C" {
        fn mi_option_set_default(option: c_int, value: c_long);
    }
    // SAFETY: The function checks the option's range, and stores one number without a lock. No
    // other thread runs yet.
    unsafe { mi_option_set_default(PURGE_DELAY, PURGE_DELAY_MS) };
    // Disable transparent huge pages, which would round each touched memory region up to 2 MiB. If
    // a sandbox refuses the call, the node only takes more memory.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    let _ = thread::Builder::new()
        .name("purge".to_owned())
        .spawn(force_purges);
}

/// Periodically forces the allocator to purge: to return freed memory to the operating system.
///
/// If one thread frees memory while another ends a purge, mimalloc 3.3 can lose its purge timer,
/// and then never returns memory again. A forced purge restarts that timer. A forced purge also
/// scans the calling thread's heap, so the purges run on a dedicated thread whose heap is empty.
#[expect(unsafe_code, reason = "mimalloc has no safe interface for this")]
#[expect(clippy::disallowed_methods, reason = "this thread has no runtime")]
fn force_purges() {
    // SAFETY: Any thread may call both functions at any time.
    unsafe extern "C" {
        safe fn mi_thread_init();
        safe fn mi_collect(force: bool);
    }
    mi_thread_init();
    loop {
        thread::sleep(FORCED_PURGE_INTERVAL);
        mi_collect(true);
    }
}
