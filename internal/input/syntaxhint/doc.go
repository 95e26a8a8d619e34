// Package syntaxhint identifies the mistake behind a syntax error in a hand-written file. Parsers
// report what they expected, which rarely tells the author what to change.
package syntaxhint
