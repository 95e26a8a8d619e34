// Command reference generates the reference pages of the manual from the source:
//
//	go run ./cmd/taskraft/internal/reference [DIR]
//
// Run it in the root of the repository. It writes into DIR/docs/reference, where DIR defaults to the
// current directory. Each page is a template in the directory pages, with its prose, and functions
// that supply the facts:
//
//	commands.go   commands, flags and settings, from the CLI's own tables
//	metrics.go    metrics, from the collector
//	api.go        services and messages, from the .proto files and server/web/routes.yaml
//	errors.go     reasons and exit codes, from the comments of their constants
//	constants.go  limits, from the values of constants
//	markdown.go   tables and escaping
//
// The output depends only on the source, and a test fails if the committed pages differ from it.
package main
