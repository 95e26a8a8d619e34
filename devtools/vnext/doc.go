// Command vnext generates the log messages of an imaginary next version, for the upgrade rehearsal
// in docs/operate/upgrade.md. It writes them into a directory, and prints the name of an overlay
// file that substitutes them for the messages in package fsmpb. Run it in the root of the
// repository:
//
//	go build -tags vnext -overlay "$(go run ./devtools/vnext .data/vnext)" ./cmd/taskraft
//
// It extends the descriptor that is compiled into package fsmpb, so it needs Go but not protoc.
package main
