// Package commandresult reads the output and the files of a command from its task's result.
//
// A command's output is normally stored separately from its task. Short output also fits into the
// task's result, and is then as durable as the result. In that case a worker need not wait for the
// separate copy to be stored, and a reader need not fetch it. Workers and readers must agree on
// whether a result holds the complete output, so this package decides that for both.
package commandresult
