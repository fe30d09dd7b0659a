import { declareSecret } from '../access/ssh/secrets.ts'
import { mistake, placeOf } from './place.ts'

/**
 * Returns the value, which is from now on masked in logs, journals and errors: `secret(process.env.TOKEN)`.
 * @throws InputError when it is missing or empty
 */
export function secret(value: string | undefined): string {
  if (typeof value !== 'string' || value === '')
    throw mistake(placeOf(), 'the secret is missing or empty', 'Set the environment variable that this line reads')
  declareSecret(value)
  return value
}
