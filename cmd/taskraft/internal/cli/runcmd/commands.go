package runcmd

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/input/argsource"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/internal/input/placeholder"
)

// runTask is the command for one input.
type runTask struct {
	// inputLabel is the task's input, truncated to the maximum size of a task label. It is empty if
	// the run has no inputs.
	inputLabel string
	fullInput  string
	expanded   placeholder.Command // the command with its placeholders expanded, and its paths as the user typed them
	payload    []byte
	// identity is the encoded command before it was adapted to the caller's shell and file system.
	// Every version of the CLI must compute the same bytes, or it would not find the runs that
	// other versions have started.
	identity []byte

	files    []cmdpayload.File
	returned []string
	// sources maps the real path of each transferred file to the name under which it is
	// transferred. All tasks of the run share this map.
	sources map[string]string
}

// parseTemplate parses the command and its placeholders.
func parseTemplate(a *app.App, f *runFlags) (*placeholder.Template, error) {
	c := placeholder.Command{Argv: f.command, Dir: f.dir, Env: make(map[string]string)}
	if len(c.Argv) == 0 {
		c.Argv = []string{"sh"} // each input is a script
	}
	for _, variable := range f.env {
		name, value, hasValue := strings.Cut(variable, "=")
		if hasValue {
			c.Env[name] = value
		} else if _, set := app.LookupEnv(a.Env, name); !set {
			return nil, fmt.Errorf("--env %s: this environment variable is not set: export it, or write --env %[1]s=VALUE", name)
		}
	}
	shell := len(f.command) > 0 && (f.shell || app.IsScript(f.command))
	return placeholder.Parse(c, placeholder.Options{Shell: shell, Replace: f.customPlaceholder, OwnDir: f.files.hasFiles(), Serial: f.jobs == 1}), nil
}

// openInputs returns the inputs of a run. A command that runs only once has one input without
// values.
func openInputs(a *app.App, s *inputSources, t *placeholder.Template) (argsource.Source, error) {
	f := &s.flags.inputs
	switch wanted := len(s.flags.command) == 0 || t.NeedsInput() || s.flags.files.nameTemplate(s.flags.customPlaceholder).NeedsInput() || f.null || f.colsep != "" || f.maxArgs > 0; {
	case f.hasSource():
	case wanted && app.IsTerminal(a.In):
		return nil, errors.New("there are no inputs: add ::: VALUE…, --each-line FILE, --each-row FILE or --range 1-N, or pipe them in")
	case wanted:
		f.lines = []string{"-"}
	default:
		return func(yield func(argsource.Input, error) bool) { yield(argsource.Input{}, nil) }, checkStdinUnused(a, s.flags)
	}
	return s.open()
}

// checkStdinUnused rejects data that is piped into a run if no flag or placeholder uses it. It only
// warns if standard input is inherited, as in a shell loop.
func checkStdinUnused(a *app.App, f *runFlags) error {
	if f.task.Stdin {
		return nil
	}
	switch unread, inherited := submitcmd.HasUnreadStdin(a); {
	case unread && inherited:
		a.Warn("standard input is not read: add --each-line - for its lines or --stdin to pass it on, or < /dev/null to silence this warning")
	case unread:
		return exit.With(exit.Usage, "add {} or --each-line - to run the command for each line\nadd --stdin to pass the data to one command",
			"standard input has data, but the command has no placeholder for it")
	}
	return nil
}

// forEachCommand builds the command for each input and passes it to yield. Any problem with the
// inputs is a usage error.
func forEachCommand(a *app.App, f *runFlags, yield func(runTask) error) error {
	usageError := func(err error) error {
		if _, classified := errors.AsType[*exit.Failure](err); classified {
			return err
		}
		return exit.With(exit.Usage, "", "%w", err)
	}
	t, err := parseTemplate(a, f)
	if err != nil {
		return usageError(err)
	}
	s := &inputSources{app: a, flags: f, columns: append(t.Names(), f.files.nameTemplate(f.customPlaceholder).Names()...)}
	defer s.close()
	typo := f.mistypedSeparator() // must precede openInputs, which may add standard input as a source
	inputs, err := openInputs(a, s, t)
	if err != nil {
		return usageError(err)
	}
	b := commandBuilder{app: a, flags: f, template: t, checkedPrograms: make(map[string]bool)}
	b.useBash = b.prefersBash()
	if b.stdin, err = submitcmd.ReadStdin(a, f.task.Stdin); err != nil {
		return err
	}
	if b.cwd, err = os.Getwd(); err != nil {
		return fmt.Errorf("find the current directory: %w", err)
	}
	if f.files.hasFiles() {
		b.files = newFileLister(f, b.cwd)
	}
	for in, err := range inputs {
		var task runTask
		if err == nil {
			task, err = b.build(in)
		}
		if err != nil {
			return usageError(err)
		}
		if err := yield(task); err != nil {
			return err
		}
	}
	if b.count == 0 && typo != "" {
		return exit.With(exit.Usage, "write ::: before the inputs", "there are no inputs, because %q is not a separator", typo)
	}
	return nil
}

// commandBuilder builds the runTask for each input in turn.
type commandBuilder struct {
	app             *app.App
	flags           *runFlags
	template        *placeholder.Template
	files           *fileLister // nil if the run transfers no files
	cwd, stdin      string
	count           int
	useBash         bool
	scanner         placeholder.Scanner
	checkedPrograms map[string]bool // the programs that warnIfProgramMayDiffer has already checked
	warned          []string
}

// warnOnce prints each distinct warning once, and at most 100 in all, so that a million inputs do
// not cause a million warnings.
func (b *commandBuilder) warnOnce(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); len(b.warned) < 100 && !slices.Contains(b.warned, text) {
		b.warned = append(b.warned, text)
		b.app.Warn("%s", text)
	}
}

// bindPlaceholders checks the template's placeholders against the first input, and prints any warnings.
func (b *commandBuilder) bindPlaceholders(first argsource.Input) error {
	warnings, err := b.template.Bind(first)
	var groupWarnings []string
	if err == nil && b.flags.inputs.maxArgs > 1 && len(first.Values) > 1 {
		groupWarnings, err = b.template.CheckGroups()
	}
	if err != nil {
		return err
	}
	for _, w := range append(warnings, groupWarnings...) {
		b.warnOnce("%s", w)
	}
	return nil
}

func (b *commandBuilder) build(in argsource.Input) (t runTask, err error) {
	b.count++
	if b.count == 1 {
		if err := b.bindPlaceholders(in); err != nil {
			return t, err
		}
	}
	if in.Blanks > 0 && len(b.flags.command) > 0 {
		b.warnOnce("blank lines among the inputs are skipped")
	}
	text := strings.Join(in.Values, " ")
	t.expanded, err = b.template.Expand(in, b.count)
	if err == nil {
		err = b.template.ClaimOutputs(in, b.count, t.expanded.Dir)
	}
	if err == nil && b.files != nil {
		t.files, t.returned, err = b.files.list(in, b.count)
		t.sources = b.files.sources
	}
	if err == nil {
		if len(b.flags.command) == 0 {
			t.expanded.Argv = []string{placeholder.ShellFor(text), "-c", text}
		}
		err = b.encode(&t, strings.ToValidUTF8(strings.ReplaceAll(text, "\x00", " "), "\ufffd"))
	}
	if err != nil && len(in.Values) > 0 {
		err = fmt.Errorf("input %d, %.60q: %w", b.count, text, err)
	}
	return t, err
}

// encode fills in t for one input. It records the input, and encodes the expanded command twice:
// t.identity is the form that identifies the run, and t.payload the form that the worker receives.
func (b *commandBuilder) encode(t *runTask, input string) (err error) {
	t.fullInput = input
	t.inputLabel = cmdline.Shorten(input, runs.MaxLabelBytes)
	if t.expanded.Env == nil {
		t.expanded.Env = make(map[string]string)
	}
	for _, variable := range b.flags.env {
		// --env NAME copies the caller's value. It is added after the placeholders were expanded,
		// so that the value is taken literally.
		if !strings.Contains(variable, "=") {
			t.expanded.Env[variable] = b.app.Getenv(variable)
		}
	}
	if t.identity, err = b.buildPayload(t, func(dir, path string) string { return filepath.Join(dir, path) }).Encode(); err != nil {
		return err
	}
	p := b.buildPayload(t, joinResolvingDotDot)
	if b.files != nil {
		if err := checkTransferred(p); err != nil {
			return err
		}
	}
	if len(p.Return) > 0 {
		p.Env[cmdpayload.ReturnVariable] = "always"
	}
	b.adapt(p, t)
	switch t.payload, err = encodeWithInput(p, input); {
	case len(t.payload) > maxCommandBytes && b.stdin == "":
		return fmt.Errorf("the command is too long: it has %d bytes, and the limit is 1 MiB: lower -n, or pass the data in a file", len(t.payload))
	case len(t.payload) > taskarg.MaxPayload:
		return fmt.Errorf("the command and its standard input have %d bytes as JSON, and the limit is 16 MiB", len(t.payload))
	}
	return err
}

// buildPayload converts the expanded command to a payload. It makes relative paths absolute,
// because they would mean nothing on a worker. join combines the working directory with the
// program's path.
func (b *commandBuilder) buildPayload(t *runTask, join func(dir, path string) string) *cmdpayload.Payload {
	c := t.expanded
	p := &cmdpayload.Payload{Argv: slices.Clone(c.Argv), Env: maps.Clone(c.Env), Dir: cmp.Or(c.Dir, b.cwd), Stdin: b.stdin}
	// With transferred files, the command runs in a private directory on the worker, so its paths
	// must stay relative.
	if b.files != nil {
		p.Dir = ""
		p.Files = t.files
		p.Return = t.returned
		return p
	}
	if !filepath.IsAbs(p.Dir) {
		p.Dir = filepath.Join(b.cwd, p.Dir) // resolves .. lexically, as cd does
	}
	if len(p.Argv) > 0 && !filepath.IsAbs(p.Argv[0]) && strings.ContainsAny(p.Argv[0], "/"+string(filepath.Separator)) {
		p.Argv[0] = join(p.Dir, p.Argv[0])
	}
	if b.flags.workerDir {
		p.Dir = ""
	}
	return p
}

// printCommands implements --dry-run. It prints each command in shell syntax, or as a task spec if
// the output format is for programs.
func printCommands(a *app.App, f *runFlags) error {
	out := bufio.NewWriter(a.Out)
	if p := a.Printer(); !p.IsHumanReadable() {
		p.Out = out
		list := show.NewList(p, "tasks", func(d submitcmd.Draft) string { return d.Spec.GetLabels()[runs.InputLabel] }, nil)
		base, err := baseTask(a, f)
		if err == nil {
			err = forEachCommand(a, f, func(t runTask) error {
				task := withInputAndPayload(base, t.inputLabel, t.payload)
				return list.Add(submitcmd.Draft{Spec: task.Spec()})
			})
		}
		return errors.Join(err, list.Close(), out.Flush())
	}
	err := forEachCommand(a, f, func(t runTask) error {
		var line string
		for _, name := range app.SortedKeys(t.expanded.Env) {
			line += name + "=" + cmdline.Join(t.expanded.Env[name]) + " "
		}
		line += cmdline.Join(t.expanded.Argv...)
		if t.expanded.Dir != "" {
			line = "(cd " + cmdline.Join(t.expanded.Dir) + " && " + line + ")"
		}
		_, err := fmt.Fprintln(out, line)
		return err
	})
	return errors.Join(err, out.Flush())
}
