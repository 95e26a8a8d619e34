package settings

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/taskraft/taskraft/internal/input/syntaxhint"
)

const maxFileBytes = 1 << 20

// File is a parsed configuration file. It holds only the values of known keys.
type File struct {
	name   string
	values map[string]fileValue
	// Warnings are messages for the user that are not errors.
	Warnings []string
}

type fileValue struct {
	texts []string
	line  int
}

func (f *File) location(line int) string { return fmt.Sprintf("%s:%d", f.name, line) }

// ReadFile reads the YAML file name. Each key in the file must be the Path of a row in all, and may
// appear only once.
func ReadFile(name string, all Table) (*File, []Problem) {
	data, err := readLimited(name)
	if err != nil {
		return nil, []Problem{{
			Where: "--config (or TASKRAFT_CONFIG)", Problem: "cannot read " + name + ": " + errnoText(err),
			Do: "specify a readable YAML file", Transient: true,
		}}
	}
	return parseFile(name, data, all)
}

func readLimited(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err == nil && len(data) > maxFileBytes {
		err = fmt.Errorf("larger than %s", FormatSize(maxFileBytes))
	}
	return data, err
}

// errnoText returns the operating system's message for err, without the operation and path that Go
// adds.
func errnoText(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	return err.Error()
}

func parseFile(name string, data []byte, all Table) (*File, []Problem) {
	f := &File{name: name, values: make(map[string]fileValue)}
	data = bytes.TrimPrefix(data, []byte("\xef\xbb\xbf"))
	if offset := firstInvalidUTF8(data); offset >= 0 {
		return nil, []Problem{{Where: name, Problem: fmt.Sprintf("not UTF-8 at byte %d", offset), Do: "save it as UTF-8"}}
	}
	if syntaxhint.LooksLikeTOML(data) {
		return nil, []Problem{{Where: name, Problem: "looks like TOML or INI (key = value)", Want: "YAML (key: value)", Do: "see taskraft config show -o yaml"}}
	}
	dec := yaml.NewDecoder(bytes.NewReader(data))
	var doc yaml.Node
	switch err := dec.Decode(&doc); {
	case errors.Is(err, io.EOF):
		f.Warnings = append(f.Warnings, name+" is empty: using defaults")
		return f, nil
	case err != nil:
		line, cause := syntaxhint.ExplainYAMLError(err, data)
		return nil, []Problem{{Where: name, Problem: fmt.Sprintf("line %d: %s", line, cause), Do: "fix the YAML syntax"}}
	}
	if !errors.Is(dec.Decode(new(yaml.Node)), io.EOF) {
		return nil, []Problem{{Where: name, Problem: "more than one document", Want: "one", Do: "keep only one"}}
	}
	r := fileParser{file: f, rows: make(map[string]*Row), groups: make(map[string]bool)}
	for _, row := range all {
		if row.Path == "" {
			continue
		}
		r.rows[row.Path] = row
		for path := row.Path; strings.Contains(path, "."); {
			path = path[:strings.LastIndexByte(path, '.')]
			r.groups[path] = true
		}
	}
	root := doc.Content[0]
	if root.Kind != yaml.MappingNode {
		return nil, []Problem{{Where: f.location(root.Line), Problem: "not a mapping", Want: "key: value", Do: "see taskraft config show -o yaml"}}
	}
	r.parseMapping("", root)
	return f, r.problems
}

func firstInvalidUTF8(data []byte) int {
	for offset := 0; offset < len(data); {
		c, size := utf8.DecodeRune(data[offset:])
		if c == utf8.RuneError && size == 1 {
			return offset
		}
		offset += size
	}
	return -1
}

// fileParser walks the YAML document of a configuration file, and collects its values and problems.
type fileParser struct {
	file *File
	rows map[string]*Row
	// groups holds the paths that have keys below them, such as "master".
	groups   map[string]bool
	problems []Problem
}

func (r *fileParser) addProblem(n *yaml.Node, path string, p Problem) {
	p.Where = r.file.location(n.Line) + ": " + path
	r.problems = append(r.problems, p)
}

func (r *fileParser) parseMapping(prefix string, n *yaml.Node) {
	seen := make(map[string]int)
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], resolveAlias(n.Content[i+1])
		path := prefix + key.Value
		if first, duplicate := seen[path]; duplicate {
			r.addProblem(key, path, Problem{Problem: fmt.Sprintf("duplicate key, first on line %d", first), Do: "remove one of them"})
			continue
		}
		seen[path] = key.Line
		row := r.rows[path]
		switch {
		case row != nil:
			if texts, ok := r.valueTexts(row, path, value); ok {
				r.file.values[path] = fileValue{texts, key.Line}
			}
		case r.groups[path] && value.Kind == yaml.MappingNode:
			r.parseMapping(path+".", value)
		case r.groups[path]:
			if value.Tag != "!!null" {
				r.addProblem(key, path, Problem{Problem: "not a mapping", Want: "keys below it", Do: "see taskraft config show -o yaml"})
			}
		default:
			r.reportUnknownKey(key, path)
		}
	}
}

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func (r *fileParser) reportUnknownKey(key *yaml.Node, path string) {
	p := Problem{Problem: "unknown key", Do: "see taskraft config show -o yaml"}
	names := slices.Concat(slices.Sorted(maps.Keys(r.rows)), slices.Sorted(maps.Keys(r.groups)))
	near := Nearest(path, slices.Values(names))
	if near == "" {
		near = suggestMisplacedKey(path, names)
	}
	if near != "" {
		p.Problem += " (did you mean " + near + "?)"
	}
	r.addProblem(key, path, p)
}

// suggestMisplacedKey returns the known key whose last segment is most similar to that of path, or
// "". It finds keys that are in the wrong section.
func suggestMisplacedKey(path string, names []string) string {
	byLastSegment := make(map[string]string)
	for _, name := range names {
		byLastSegment[name[strings.LastIndexByte(name, '.')+1:]] = name
	}
	return byLastSegment[Nearest(path[strings.LastIndexByte(path, '.')+1:], maps.Keys(byLastSegment))]
}

// valueTexts converts a YAML node into the texts for Value.Set. If the node has the wrong shape, it
// records a problem and returns false.
func (r *fileParser) valueTexts(row *Row, path string, n *yaml.Node) ([]string, bool) {
	reject := func(want string) ([]string, bool) {
		r.addProblem(n, path, Problem{Problem: "wrong kind of value", Want: want, Do: row.advice()})
		return nil, false
	}
	switch {
	case n.Tag == "!!null":
		return reject(row.expectedSyntax())
	case n.Kind == yaml.ScalarNode:
		return row.split(n.Value), true
	case !row.List:
		return reject("one value")
	}
	var texts []string
	for i, item := range n.Content {
		item = resolveAlias(item)
		if item.Kind != yaml.ScalarNode {
			return reject("a list of values")
		}
		if n.Kind == yaml.MappingNode && i%2 == 1 {
			texts[len(texts)-1] += "=" + item.Value
			continue
		}
		texts = append(texts, item.Value)
	}
	if len(texts) == 0 {
		return reject("at least one value")
	}
	return texts, true
}
