// The monotonic clock, and waits that an `AbortSignal` can end.

export function now() {
  return performance.now() / 1000;
}

/**
 * Calls `listener` when the signal is aborted. Returns a function that undoes this.
 * @param {AbortSignal | undefined} signal @param {() => void} listener
 */
export function onAbort(signal, listener) {
  if (signal?.aborted) listener();
  signal?.addEventListener("abort", listener);
  return () => signal?.removeEventListener("abort", listener);
}

/**
 * Awaits a promise, or throws the signal's reason.
 * @template T
 * @param {Promise<T>} promise @param {AbortSignal | undefined} signal @returns {Promise<T>}
 */
export function abortable(promise, signal) {
  return new Promise((resolve, reject) => {
    const unlink = onAbort(signal, () => reject(signal?.reason));
    promise.then(resolve, reject).finally(unlink);
  });
}

/** @param {number} seconds @param {AbortSignal | undefined} signal */
export async function sleep(seconds, signal) {
  let timer;
  const elapsed = new Promise((resolve) => {
    timer = setTimeout(resolve, Math.max(0, seconds * 1000));
  });
  try {
    await abortable(elapsed, signal);
  } finally {
    clearTimeout(timer);
  }
}
