package settings

import (
	"slices"
	"strings"
)

// Value is where a setting's text ends up. Set gets one text, or for a List
// every text given; its error is an *Invalid.
type Value interface {
	Set(texts []string) error
	// String is the present value in the form that Set takes.
	String() string
}

// Row describes one setting.
type Row struct {
	// Flag is the flag's name and Short its one-letter form, if any.
	Flag, Short string
	// Env and Path name the environment variable and the key in the file (dots
	// between levels). Both are empty for what belongs to one call only.
	Env, Path string
	// Arg stands for the value in usage texts; "" for a switch.
	Arg     string
	Doc     string
	Default string
	Value   Value
	// List rows may be repeated; a text may hold several values between commas.
	List bool
	// Whole rows take a text as it is: empty is a value and commas are not split.
	Whole bool
	// Narrows rows are conditions: one that is given and empty is refused, since without it a
	// command would be about more than was meant. Elsewhere an empty text is as good as none.
	Narrows bool
	// Bytes rows take a text that is not UTF-8, too, as paths do.
	Bytes bool
	// Required rows have no default and must be given.
	Required bool
	// Among are the values to choose from, for shells to complete.
	Among []string
	// Example is a value to suggest when the given one is wrong.
	Example string

	origin Origin
}

// Table is the settings of one command, in the order of its usage text.
type Table []*Row

// MarkAsFilters makes the settings conditions.
func (t Table) MarkAsFilters() Table {
	for _, r := range t {
		r.Narrows = true
	}
	return t
}

// AnySetByFlag reports whether the command line gives one of the settings. It is known
// once they are resolved.
func (t Table) AnySetByFlag() bool {
	return slices.ContainsFunc(t, func(r *Row) bool { return r.origin.Kind == "flag" })
}

// Find returns the row with that flag, nil if there is none.
func (t Table) Find(flag string) *Row {
	for _, r := range t {
		if r.Flag == flag {
			return r
		}
	}
	return nil
}

// Where names the places in which the setting can be given.
func (r *Row) Where() string {
	where := "--" + r.Flag
	if r.Path != "" {
		where += " (or " + r.Path + ", or " + r.Env + ")"
	}
	return where
}

// Choices are the values to choose from: Among, or those that Arg lists, as in "text|json";
// nil if there is no such choice. Capitals in Arg stand for something else.
func (r *Row) Choices() []string {
	if r.Among != nil || !strings.Contains(r.Arg, "|") || strings.Contains(r.Arg, "FILE") {
		return r.Among
	}
	return slices.DeleteFunc(strings.Split(r.Arg, "|"), func(word string) bool { return word != strings.ToLower(word) })
}

// IsSwitch reports whether the flag takes no argument.
func (r *Row) IsSwitch() bool {
	switch v := r.Value.(type) {
	case *switchValue, *modeValue:
		return true
	case forwardedValue:
		return v.row.IsSwitch()
	}
	return false
}

// Origin is where a value came from.
type Origin struct {
	// Kind is "flag", "env", "file", "context" or "default".
	Kind string
	// At is the flag, the variable, file:line or the context's name.
	At string
}

func (o Origin) String() string {
	if o.At == "" {
		return o.Kind
	}
	return o.Kind + " " + o.At
}

// Origin returns where Resolve took the row's value from.
func (r *Row) Origin() Origin { return r.origin }

// Problem is one thing wrong with what was given, as one line for the user.
type Problem struct {
	Where   string // the setting, with all its names, or file:line: key
	Problem string
	Got     string // as quoted or described; "" when there is nothing to show
	Want    string
	Do      string
	Fix     Fix
	// Transient: it can pass without a change of settings, as when a mount or DNS is late at boot.
	Transient bool
}

// Fix is a replacement on the command line that would probably solve a problem.
type Fix struct {
	Flag         string // whose value to change; empty to replace a whole word
	Wrong, Right string // Right is empty if there is no suggestion
}

func (p Problem) String() string {
	var b strings.Builder
	if p.Where != "" {
		b.WriteString(p.Where + ": ")
	}
	b.WriteString(p.Problem)
	switch {
	case p.Got != "" && p.Want != "":
		b.WriteString(" (got " + p.Got + ", want " + p.Want + ")")
	case p.Got != "":
		b.WriteString(" (got " + p.Got + ")")
	case p.Want != "":
		b.WriteString(" (want " + p.Want + ")")
	}
	if p.Do != "" {
		b.WriteString(": " + p.Do)
	}
	return b.String()
}

// Invalid is why a Value refuses a text.
type Invalid struct {
	Problem string // "not a duration"
	Want    string // the range
	Do      string // what to do; "" for the row's example
	// Right is what was probably meant in place of the text Wrong, if there is a good guess.
	Wrong, Right string
}

func (e *Invalid) Error() string { return e.Problem + " (want " + e.Want + ")" }
