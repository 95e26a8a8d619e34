package settings

import (
	"path/filepath"
	"slices"
)

// Forward returns the table's flags for a command that passes them on to another process. Each flag
// that is set is validated, and its texts are stored in values under its name, with paths made
// absolute. An empty text stores nil.
func (t Table) Forward(values map[string][]string) Table {
	var out Table
	for _, r := range t {
		out = append(out, &Row{
			Flag: r.Flag, Arg: r.Arg, Doc: r.Doc, Example: r.Example, List: r.List, Whole: true,
			Value: forwardedValue{row: r, values: values},
		})
	}
	return out
}

type forwardedValue struct {
	row    *Row
	values map[string][]string
}

func (v forwardedValue) Set(texts []string) error {
	if slices.Equal(texts, []string{""}) {
		v.values[v.row.Flag] = nil
		return nil
	}
	var values []string
	for _, text := range texts {
		values = append(values, v.row.split(text)...)
	}
	if err := v.row.Value.Set(values); err != nil {
		return err
	}
	var err error
	switch value := v.row.Value.(type) {
	case pathValue:
		texts, err = absolutePaths(*value.p)
	case pathsValue:
		texts, err = absolutePaths(*value.p...)
	}
	v.values[v.row.Flag] = texts
	return err
}

func (v forwardedValue) String() string { return v.row.Value.String() }

func absolutePaths(paths ...string) ([]string, error) {
	var out []string
	for _, path := range paths {
		abs, err := filepath.Abs(path)
		if err != nil {
			return nil, err
		}
		out = append(out, abs)
	}
	return out, nil
}
