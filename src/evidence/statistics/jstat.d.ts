/** jStat has no types. These are the functions that are used here. */
declare module 'jstat' {
  const jStat: {
    beta: { inv(p: number, alpha: number, beta: number): number }
    gamma: { inv(p: number, shape: number, scale: number): number }
    studentt: { inv(p: number, degreesOfFreedom: number): number }
    /** ln C(n, k) */
    combinationln(n: number, k: number): number
  }
  export default { jStat }
}
