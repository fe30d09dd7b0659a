/** For a time limit that the product asks for, and that the test is not about. The test's own limit comes first. */
export const neverMs = 3_600_000
