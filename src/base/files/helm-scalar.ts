/*
 * helm, kubectl and K3s read YAML with go-yaml 2 (resolve.go), which is neither YAML 1.1 nor 1.2: 0644 is octal and `on` is
 * true, but 1:20 and 2026-01-02 are texts.
 */

const words = new Map<string, unknown>(
  (
    [
      [true, 'y Y yes Yes YES on On ON true True TRUE'],
      [false, 'n N no No NO off Off OFF false False FALSE'],
      [null, ' ~ null Null NULL'],
      [Number.NaN, '.nan .NaN .NAN'],
      [Number.POSITIVE_INFINITY, '.inf .Inf .INF +.inf +.Inf +.INF'],
      [Number.NEGATIVE_INFINITY, '-.inf -.Inf -.INF'],
    ] as const
  ).flatMap(([value, all]) => all.split(' ').map((word) => [word, value] as const)),
)

/** What helm takes a word without quotes for. */
export function helmScalar(word: string): unknown {
  if (words.has(word)) return words.get(word)
  if (!/^([-+\d]|\.\d+(_\d+)*([eE]|$))/.test(word)) return word
  const plain = word.replaceAll('_', '').replace(/^0b([-+])/, '$10b')
  const [, sign, digits] = /^([-+]?)(0x[\da-f]+|0o?[0-7]+|0b[01]+)$/i.exec(plain) ?? []
  if (digits !== undefined) {
    const whole = Number(digits.replace(/^0(?=\d)/, '0o'))
    if (whole < 2 ** 64) return sign === '-' ? 0 - whole : whole
  }
  const isDecimal = /^[-+]?(\.\d+|\d+(\.\d*)?)(e[-+]?\d+)?$/i.test(plain)
  return isDecimal && Number.isFinite(Number(plain)) ? Number(plain) + 0 : word // + 0: helm has no -0
}
