// Package errortally counts the distinct messages among the errors of tasks. An error group ignores
// ids, addresses and quoted text, so its tasks can have many different messages. The dashboard and
// the CLI both show them.
package errortally
