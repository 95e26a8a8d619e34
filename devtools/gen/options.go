package main

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"strings"

	"google.golang.org/protobuf/compiler/protogen"
)

// taskOption is a field of TaskSpec together with the parsed parts of its comment, which looks like
// this:
//
//	// Time limit of one attempt, from 1 ms to 30 days.
//	// Default: the queue's setting, or 5 minutes.
//	// See docs/guides/retries.md.
//
// The last line is optional. `Backticks` mark names and values.
type taskOption struct {
	*protogen.Field
	valueRange
	name         string
	description  string
	defaultValue string
	page         string // relative to docs/
}

var optionComment = regexp.MustCompile(`^(.+?) Default: (.+?)\.(?: See docs/(\S+\.md)\.)?$`)

func parseOption(f *protogen.Field) (taskOption, error) {
	m := optionComment.FindStringSubmatch(strings.Join(strings.Fields(string(f.Comments.Leading)), " "))
	if m == nil {
		return taskOption{}, fmt.Errorf(`%s: the comment above it is the users' reference: want a description, then "Default: VALUE.", then optionally a line such as "See docs/guides/retries.md."`, f.Desc.FullName())
	}
	o := taskOption{Field: f, name: string(f.Desc.Name()), description: m[1], defaultValue: m[2], page: m[3]}
	var stated bool
	o.valueRange, stated = parseLimit(o.scalarType(), o.description)
	if o.hasLimit() && !stated {
		return o, fmt.Errorf(`%s: state its limits once in the comment, as in "From 1 ms to 30 days.", "From 1 to 100." or "At most 128 bytes."`, f.Desc.FullName())
	}
	return o, nil
}

// doc returns the option's doc comment for an SDK.
func (o taskOption) doc() string {
	return fmt.Sprintf("%s Default: %s.", o.description, o.defaultValue)
}

func generateOptions(p *protogen.Plugin) error {
	spec, err := findMessage(p, "taskraft.v1.TaskSpec")
	if err != nil {
		return err
	}
	var options []taskOption
	for _, f := range spec.Fields {
		o, err := parseOption(f)
		if err != nil {
			return err
		}
		options = append(options, o)
	}
	inSDKs, err := sdkOptions(options)
	if err != nil {
		return err
	}
	return errors.Join(
		generateConversions(p, options),
		writeGo(p, "internal/input/tasklimit/limits.gen.go", goLimits(options)),
		writeSection(p, "docs/reference/task-options.md", optionTable(options)),
		writeSection(p, "sdk/python/taskraft/_tasks/spec_checks.py", pythonLimits(options)),
		writeSection(p, "sdk/typescript/src/core/spec-checks.ts", typeScriptLimits(options)),
		writeSection(p, "sdk/python/taskraft/_tasks/call.py", pythonOptions(inSDKs)),
		writeSection(p, "sdk/typescript/src/tasks/call.ts", typeScriptOptions(inSDKs)),
	)
}

func optionTable(options []taskOption) string {
	var b strings.Builder
	b.WriteString("\n| Option | Default | Description |\n|---|---|---|\n")
	cell := strings.NewReplacer("|", `\|`).Replace
	for _, o := range options {
		description := o.description
		if o.page != "" {
			title := strings.ReplaceAll(strings.TrimSuffix(path.Base(o.page), ".md"), "-", " ")
			description += fmt.Sprintf(" Guide: [%s](../%s).", title, o.page)
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", o.name, cell(o.defaultValue), cell(description))
	}
	return b.String() + "\n"
}

// wrap breaks text into lines of at most width characters.
func wrap(text string, width int) (lines []string) {
	for word := range strings.FieldsSeq(text) {
		if last := len(lines) - 1; last >= 0 && len(lines[last])+1+len(word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
