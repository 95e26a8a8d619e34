package cmdpayload

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"
)

// RunContentType is the content type of the tasks that the command "taskraft run" submits. The
// retries of such a task prefer another worker.
//
// These tasks are marked by their content type for the sake of older workers, which ignore the
// extra parameter but would reject an unknown field in the payload.
const RunContentType = "application/json; run=1"

// These environment variables carry further options from "taskraft run" to the worker. Older
// workers ignore them. Their names start with RUN_INPUT, because a worker with an allowlist accepts
// only such variables in a command that transfers files.
const (
	// ReturnVariable names the environment variable that makes the worker send back the files in
	// Payload.Return after the task's final failure, and not only after a success. Any non-empty
	// value enables this.
	ReturnVariable = "RUN_INPUT_RETURN"
	// RequiredEnvVariable holds a space-separated list of the environment variables without which
	// the command must not start.
	RequiredEnvVariable = "RUN_INPUT_NEEDS"
)

// Payload describes the command that a task runs.
type Payload struct {
	Argv  []string `json:"argv"`
	Env   Env      `json:"env,omitempty"`
	Dir   string   `json:"dir,omitempty"`
	Stdin string   `json:"stdin,omitempty"`

	// A task that sets Files or Return must list at least one blob in TaskSpec.attachments. That
	// keeps the task from being assigned to older workers, which do not support these fields.
	Files  []File   `json:"files,omitempty"`  // written before the command starts
	Return []string `json:"return,omitempty"` // files or directories to return; see commandresult.Files
}

// Env holds environment variables. Its JSON form is an object without duplicate names.
type Env map[string]string

// UnmarshalJSON implements json.Unmarshaler.
func (e *Env) UnmarshalJSON(data []byte) error {
	if string(data) == "null" {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(data))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return errors.New("env: want an object of strings")
	}
	*e = Env{}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return fmt.Errorf("env: %w", err)
		}
		value, err := d.Token()
		if err != nil {
			return fmt.Errorf("env: %w", err)
		}
		name := key.(string) // the names of a valid object are strings
		text, ok := value.(string)
		if !ok {
			return fmt.Errorf("env: %.64q: want a string", name)
		}
		if _, duplicate := (*e)[name]; duplicate {
			return fmt.Errorf("env: %.64q is given twice", name)
		}
		(*e)[name] = text
	}
	return nil
}

// Parse decodes and validates a payload. It rejects payloads that no worker could run, regardless
// of its machine and settings.
func Parse(data []byte) (*Payload, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	var p Payload
	if err := d.Decode(&p); err != nil {
		return nil, fmt.Errorf("read command payload: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("read command payload: more than one JSON value")
	}
	if err := p.validate(); err != nil {
		return nil, fmt.Errorf("command payload: %w", err)
	}
	return &p, nil
}

// Encode returns the payload as deterministic JSON. It rejects the payloads that Parse rejects, and
// text that is not UTF-8, which JSON cannot carry.
func (p *Payload) Encode() ([]byte, error) {
	if err := p.validate(); err != nil {
		return nil, err
	}
	for _, text := range slices.AppendSeq(slices.Concat(p.Argv, []string{p.Dir, p.Stdin}), maps.Values(p.Env)) {
		if !utf8.ValidString(text) {
			return nil, fmt.Errorf("%.64q is not UTF-8", text)
		}
	}
	var data bytes.Buffer
	enc := json.NewEncoder(&data)
	enc.SetEscapeHTML(false) // keeps the payload readable for users
	if err := enc.Encode(p); err != nil {
		return nil, fmt.Errorf("encode the command: %w", err)
	}
	return bytes.TrimSpace(data.Bytes()), nil
}

func (p *Payload) validate() error {
	if len(p.Argv) == 0 || p.Argv[0] == "" {
		return errors.New("argv: want a program and its arguments")
	}
	for i, arg := range p.Argv {
		if strings.ContainsRune(arg, 0) {
			return fmt.Errorf("argv[%d]: holds a NUL byte", i)
		}
	}
	for name, value := range p.Env {
		if err := checkVariable(name, value); err != nil {
			return fmt.Errorf("env: %.64q: %w", name, err)
		}
	}
	if p.Dir != "" && !filepath.IsAbs(p.Dir) {
		return fmt.Errorf("dir: %.64q: want an absolute path", p.Dir)
	}
	if p.HasFiles() {
		return p.checkFiles()
	}
	return nil
}

// SelectsCode reports whether a variable changes which programs or libraries a command runs.
func SelectsCode(name string) bool {
	return name == "PATH" || name == "GCONV_PATH" || name == "GLIBC_TUNABLES" || strings.HasPrefix(name, "LD_") || strings.HasPrefix(name, "DYLD_")
}

// checkVariable rejects an environment variable that is malformed or reserved for the worker.
func checkVariable(name, value string) error {
	switch {
	case name == "":
		return errors.New("a name is empty")
	case strings.ContainsAny(name, "=\x00"):
		return errors.New("the name holds = or NUL")
	case strings.ContainsRune(value, 0):
		return errors.New("the value holds a NUL byte")
	case strings.HasPrefix(name, "TASKRAFT_"):
		return errors.New("not allowed: the worker sets it")
	}
	return nil
}
