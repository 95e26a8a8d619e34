package runcmd

import (
	"cmp"
	"errors"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/submitcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/input/argsource"
)

// inputFlags holds the flags and arguments that specify the inputs of a run.
type inputFlags struct {
	lines, tableFiles, ranges []string
	words                     []string // the inputs given as arguments, starting with the first separator such as :::
	null                      bool
	colsep                    string
	maxArgs                   int
}

func (f *inputFlags) rows() settings.Table {
	validRange := func(text string) error {
		list, _ := splitRangeAndJobLimit(text)
		if _, err := argsource.Range(list); err != nil {
			return &settings.Invalid{Problem: err.Error()}
		}
		return nil
	}
	validRegexp := func(text string) error {
		separator, err := regexp.Compile(text)
		if err != nil {
			return &settings.Invalid{Problem: "not a regular expression", Want: `a separator such as , or '\t' or '\|'`}
		}
		if separator.MatchString("") {
			return &settings.Invalid{Problem: "this regular expression would split at every character", Want: `a separator such as '\|' or ' +'`}
		}
		return nil
	}
	return settings.Table{
		{Flag: "each-line", Short: "a", Arg: "FILE|-", List: true, Whole: true, Value: settings.Paths(&f.lines), Doc: "inputs: the lines of a file, or of stdin with -; blank lines are skipped"},
		{Flag: "each-row", Arg: "FILE|-", List: true, Whole: true, Value: settings.Paths(&f.tableFiles), Doc: "inputs: the rows of a CSV or TSV file with a header, or the objects of a JSON Lines file"},
		{Flag: "range", Arg: "RANGE", List: true, Whole: true, Value: settings.List(&f.ranges, validRange), Doc: "inputs: numbers, such as 1-100, 001-100, 0-100:5 or 1,3,7; a final %N sets --jobs", Example: "1-100"},
		{Flag: "null", Short: "0", Value: settings.Switch(&f.null), Doc: "inputs end with a NUL byte instead of a line break, as from find -print0"},
		{Flag: "colsep", Short: "C", Arg: "REGEXP", Whole: true, Value: settings.Text(&f.colsep, validRegexp), Doc: "split each line into the values {1}, {2} and so on"},
		{Flag: "max-args", Short: "n", Arg: "N", Value: settings.Int(&f.maxArgs, 1, 100_000, nil), Doc: "pass up to N inputs to each command (default 1)"},
	}
}

// separator returns the compiled --colsep, or nil if it is not set.
func (f *inputFlags) separator() *regexp.Regexp {
	if f.colsep == "" {
		return nil
	}
	return regexp.MustCompile(f.colsep) // the flag's validation has already compiled it
}

// splitRangeAndJobLimit splits Slurm's 1-100%4 into the range and its concurrency limit, which is 0 if there is none.
func splitRangeAndJobLimit(text string) (list string, limit int) {
	list, number, _ := strings.Cut(text, "%")
	if limit, err := strconv.ParseUint(number, 10, 30); err == nil {
		return list, int(limit)
	}
	return text, 0
}

// hasSource reports whether the command line names a source of inputs.
func (f *inputFlags) hasSource() bool {
	return len(f.lines)+len(f.tableFiles)+len(f.ranges)+len(f.words) > 0
}

// inputSources opens the sources of a run's inputs, and combines them.
type inputSources struct {
	app       *app.App
	flags     *runFlags
	columns   []string // the column names that the command's placeholders use
	all       []argsource.Source
	files     []io.Closer
	usesStdin bool
}

func (s *inputSources) close() {
	for _, f := range s.files {
		_ = f.Close() // the file was only read
	}
}

// open returns the combined inputs. The sources are numbered in the order of the command line.
func (s *inputSources) open() (argsource.Source, error) {
	f := &s.flags.inputs
	remaining := map[string][]string{"--each-line": f.lines, "--each-row": f.tableFiles, "--range": f.ranges}
	var flags []string
	for _, o := range s.app.CommandLine().Options {
		flags = append(flags, o.Name)
	}
	// Open the sources in the order of their flags. CommandLine does not recognize the form -aFILE,
	// so any files of --each-line that are left over come last.
	for _, flag := range append(flags, slices.Repeat([]string{"--each-line"}, len(f.lines))...) {
		if len(remaining[flag]) == 0 {
			continue
		}
		if err := s.add(flag, remaining[flag][0], false); err != nil {
			return nil, err
		}
		remaining[flag] = remaining[flag][1:]
	}
	for words := f.words; len(words) > 0; {
		separator, paired := strings.CutSuffix(words[0], "+")
		var values []string
		values, words = app.CutInputs(words[1:])
		if separator == ":::" {
			s.push(argsource.Values(values, f.separator()), paired)
			continue
		}
		for _, file := range values {
			if err := s.add("--each-line", file, paired); err != nil {
				return nil, err
			}
		}
	}
	if len(s.all) == 0 {
		return nil, errors.New(":::: needs the name of a file")
	}
	inputs := s.all[0]
	for _, next := range s.all[1:] {
		inputs = argsource.Product(inputs, next)
	}
	if f.maxArgs > 1 {
		inputs = argsource.Group(inputs, f.maxArgs)
	}
	return inputs, nil
}

func (s *inputSources) push(source argsource.Source, paired bool) {
	if last := len(s.all) - 1; paired && last >= 0 {
		s.all[last] = argsource.Pair(s.all[last], source)
	} else {
		s.all = append(s.all, source)
	}
}

// add opens the source of inputs that a flag specifies. If paired is set, as with ::::+, the source
// is zipped with the previous one instead of being combined with each of its inputs.
func (s *inputSources) add(flag, value string, paired bool) error {
	if flag == "--range" {
		list, limit := splitRangeAndJobLimit(value)
		s.flags.jobs = cmp.Or(s.flags.jobs, limit)
		numbers, err := argsource.Range(list)
		s.push(numbers, paired)
		return err
	}
	if value == "-" {
		if s.usesStdin || s.flags.task.Stdin {
			return errors.New("standard input can be read only once: use it for one source or for --stdin")
		}
		s.usesStdin = true
	}
	in, err := s.app.Open(value)
	if err != nil {
		return err
	}
	s.files = append(s.files, in)
	columns := s.flags.inputs.separator()
	switch name := submitcmd.InputName(value); {
	case flag == "--each-row":
		s.push(argsource.Table(in, name, s.columns, func(warning string) { s.app.Warn("%s", warning) }), paired)
	case s.flags.inputs.null:
		s.push(argsource.NulSeparated(in, name, columns), paired)
	default:
		s.push(argsource.Lines(in, name, columns), paired)
	}
	return nil
}
