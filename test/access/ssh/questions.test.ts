import { expect, test } from 'vitest'
import { Questions } from '../../../src/access/ssh/openssh/questions.ts'
import { createRedactor, maskingAnswers } from '../../../src/access/ssh/secrets.ts'

test('a PIN is never repeated for another node, and is masked', async () => {
  const typed = ['pin-1111', 'pin-2222']
  const redactor = createRedactor()
  const questions = new Questions(maskingAnswers({ ask: async () => typed.shift() }, redactor))
  const answers = await Promise.all([1, 2].map(() => questions.answering()('Enter PIN for ED25519-SK key /id:')))
  expect(answers).toEqual(['pin-1111', 'pin-2222'])
  expect(redactor.mask(answers.join())).toBe('***,***')
})
