// Package syntaxhint names the mistake behind a syntax error in a file that a person wrote. Parsers report
// what they expected, which rarely tells the author what to change.
package syntaxhint
