/** The script of the timer with which a server resumes CronJobs when nobody else does. */
import { expect, test } from 'vitest'
import { run } from '../../../src/base/program.ts'
import { shellFile } from '../../../src/base/shell-file.ts'

const script = shellFile(import.meta.url, '../../../src/cluster/pods/resume-cronjobs.sh')

/** @param answer what kubectl does. `$pauses` counts how often the script has slept */
async function resume(answer: string) {
  const fakes = `exec 3>&1; pauses=0; sleep() { pauses=$((pauses + 1)); }; k3s() { echo "$*" >&3; ${answer}; }`
  const { code, stdout } = await run(['sh', '-c', `${fakes}\n${script}`, '-', 'PATCH', 'shop/backup', 'infra/report'])
  return { code, calls: stdout.trim().split('\n') }
}

const round = [
  'kubectl -n shop patch cronjob backup --type json -p PATCH',
  'kubectl -n infra patch cronjob report --type json -p PATCH',
]

test.each([
  ['is resumed', 'true'],
  ['is gone', 'echo "Error from server (NotFound)" >&2; false'],
  ['has lost its mark', 'echo "the server rejected our request due to an error in our request" >&2; false'],
])('a CronJob that %s is patched once', async (_what, answer) => {
  expect(await resume(answer)).toEqual({ code: 0, calls: round })
})

test('an API that is down is asked again until it answers', async () => {
  expect(await resume('[ $pauses -ge 2 ]')).toEqual({ code: 0, calls: [...round, ...round, ...round] })
})

test('the script fails if the API never answers', async () => {
  expect(await resume('false')).toMatchObject({ code: 1 })
})
