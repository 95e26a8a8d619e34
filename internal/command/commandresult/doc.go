// Package commandresult reads the output and the files of a command from its task's result.
//
// Output that fits into the result is as durable as the result. In that case workers need not wait
// for the output to be stored separately, and readers need no further call. Workers and readers
// must agree on when the result holds the complete output.
package commandresult
