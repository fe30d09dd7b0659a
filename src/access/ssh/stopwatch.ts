/** A time limit that does not run while the operator types. */
export function stopwatch(ms: number, expire: () => void) {
  let leftMs = ms
  let since = 0
  let timer: NodeJS.Timeout | undefined
  const watch = {
    expired: false,
    pause() {
      clearTimeout(timer)
      leftMs -= performance.now() - since
    },
    resume() {
      since = performance.now()
      timer = setTimeout(() => {
        watch.expired = true
        expire()
      }, leftMs)
    },
    stop: () => clearTimeout(timer),
  }
  watch.resume()
  return watch
}
