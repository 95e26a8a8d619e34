package settings

import (
	"slices"
	"strings"

	"github.com/taskraft/taskraft/internal/security/redact"
)

// Value parses and stores the value of a setting. Set receives one text, or all texts for a List
// row. Its error is an *Invalid.
type Value interface {
	Set(texts []string) error
	// String returns the current value in the form that Set accepts.
	String() string
}

// Row describes one setting.
type Row struct {
	// Flag is the flag's name and Short its one-letter form, if any.
	Flag, Short string
	// Env names the environment variable, and Path the dot-separated key in the configuration file.
	// Both are empty for a setting that applies to only one invocation.
	Env, Path string
	// Arg is the placeholder for the value in usage texts. It is empty for a switch.
	Arg     string
	Doc     string
	Default string
	Value   Value
	// List allows the flag to be repeated, and each text to hold several comma-separated values.
	List bool
	// Whole is set if each value is taken verbatim: an empty value is valid, and commas do not
	// separate values.
	Whole bool
	// Narrows is set if the setting is a filter condition. An empty value is then rejected, because
	// the command would otherwise affect more than was intended. For other settings, an empty value
	// is the same as none.
	Narrows bool
	// Bytes is set if the value need not be valid UTF-8. Paths never need to be.
	Bytes bool
	// Required marks a setting that has no default and must be specified.
	Required bool
	// Among lists the valid values, for shell completion.
	Among []string
	// Example is a value to suggest if the specified value is invalid.
	Example string

	origin Origin
}

// Table lists the settings of one command, in the order of its usage text.
type Table []*Row

// MarkAsFilters marks every setting in t as a filter condition, which must not be empty (see
// Row.Narrows). It returns t.
func (t Table) MarkAsFilters() Table {
	for _, r := range t {
		r.Narrows = true
	}
	return t
}

// AnySetByFlag reports whether any of the settings was specified on the command line. It is valid
// only after Resolve.
func (t Table) AnySetByFlag() bool {
	return slices.ContainsFunc(t, func(r *Row) bool { return r.origin.Kind == "flag" })
}

// Find returns the row for a flag, or nil if there is none.
func (t Table) Find(flag string) *Row {
	for _, r := range t {
		if r.Flag == flag {
			return r
		}
	}
	return nil
}

// Where names the flag, and the file key and environment variable if the setting has them, for use
// in messages.
func (r *Row) Where() string {
	where := "--" + r.Flag
	if r.Path != "" {
		where += " (or " + r.Path + ", or " + r.Env + ")"
	}
	return where
}

// Choices returns the valid values of the setting, or nil if there is no fixed set. It returns
// r.Among if that is set. Otherwise it splits a placeholder such as "text|json" in r.Arg, and omits
// the upper-case words, which stand for arbitrary values.
func (r *Row) Choices() []string {
	if r.Among != nil || !strings.Contains(r.Arg, "|") || strings.Contains(r.Arg, "FILE") {
		return r.Among
	}
	return slices.DeleteFunc(strings.Split(r.Arg, "|"), func(word string) bool { return word != strings.ToLower(word) })
}

// DisplayValue returns the row's value for display, without the secrets of a URL.
func (r *Row) DisplayValue() string { return redact.Text(r.Value.String()) }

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

// Origin identifies the source of a value.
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

// Problem describes one mistake in the user's input. It is printed as one line.
type Problem struct {
	Where   string // the setting with all its names, or "file:line: key"
	Problem string
	Got     string // the offending value, quoted or described; may be empty
	Want    string
	Do      string
	Fix     Fix
	// Transient is set if the problem can go away without a change of settings, as when a mount or
	// DNS is late at boot.
	Transient bool
}

// Fix is a replacement on the command line that would probably solve a problem.
type Fix struct {
	Flag         string // the flag whose value to change; empty to replace a whole argument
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
	return redact.Text(b.String())
}

// Invalid is the error with which a Value rejects a text.
type Invalid struct {
	Problem string // such as "not a duration"
	Want    string // the valid range or form
	Do      string // what to do; if empty, the row's example is suggested
	// Wrong is the rejected text, and Right is its probable correction. Right is empty if there is
	// no good guess.
	Wrong, Right string
}

func (e *Invalid) Error() string { return e.Problem + " (want " + e.Want + ")" }
