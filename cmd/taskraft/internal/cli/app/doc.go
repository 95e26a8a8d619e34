// Package app is the framework that all commands share. An [App] is one invocation of the CLI, with
// its streams, settings and connection to the masters.
//
// aliases.go expands alternative spellings before a command line is parsed. After an error,
// corrections.go guesses the intended command and hints.go prints what to do next. Both edit a
// [CommandLine], and suggest only valid commands. mistakes.go warns about valid command lines that
// rarely do what the user intended.
package app
