package taskarg

import (
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/worker/command"
)

// MaxPayload is the size in bytes of the largest payload that any cluster accepts.
const MaxPayload = blobref.MaxSize

// ReadPayload returns the contents of the named file. If file is "", it returns the bytes in given.
func ReadPayload(a *app.App, given []byte, file string) ([]byte, error) {
	if file == "" {
		return given, nil
	}
	in, err := a.Open(file)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	payload, err := io.ReadAll(io.LimitReader(in, MaxPayload+1))
	if err != nil {
		return nil, fmt.Errorf("read payload: %w", err)
	}
	if len(payload) > MaxPayload {
		return nil, exit.BadArguments("payload is larger than "+settings.FormatSize(MaxPayload), "store the data elsewhere and put a reference to it in the payload")
	}
	return payload, nil
}

// ProgramKind is the kind of tasks that run a program.
const ProgramKind = command.Kind

// JSONType is the content type of a command's payload.
const JSONType = "application/json"

// CheckArgv rejects arguments that are not valid UTF-8, because a command's payload is JSON and can
// hold only text.
func CheckArgv(argv []string) []settings.Problem {
	var out []settings.Problem
	for i, word := range argv {
		if !utf8.ValidString(word) {
			out = append(out, settings.Problem{
				Where: fmt.Sprintf("argument %d after --", i+1), Problem: "not UTF-8", Got: phrase.Quoted(word), Want: "text in UTF-8",
				Do: "rename the file in UTF-8, or refer to it from a script on the worker",
			})
		}
	}
	return out
}

// SetProgram makes a task run a command.
func SetProgram(t *client.Task, p *cmdpayload.Payload) error {
	payload, err := p.Encode()
	if err != nil {
		return exit.With(exit.Usage, "", "the command: %w", err)
	}
	t.Kind = ProgramKind
	t.Payload = payload
	t.ContentType = JSONType
	return nil
}
