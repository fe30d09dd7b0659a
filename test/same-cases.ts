/** Properties get the same cases in every run, so that a commit's tests pass or fail by the commit alone. */
import * as fc from 'fast-check'

fc.configureGlobal({ seed: Number(process.env.CASES_SEED ?? 1) })
