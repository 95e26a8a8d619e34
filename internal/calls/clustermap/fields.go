package clustermap

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// sortedKeys returns the keys of m in sorted order. Validation visits keys in this order, so that
// every SDK reports the same first error.
func sortedKeys(m map[string]any) []string { return slices.Sorted(maps.Keys(m)) }

// checkKeys returns an error if m has a key that is not among the known ones, such as a misspelled
// key. The error prefixes the key with path.
func checkKeys(path string, m map[string]any, known ...string) error {
	for _, key := range sortedKeys(m) {
		if !slices.Contains(known, key) {
			return fmt.Errorf("%s%s: there is no such key: want %s", path, key, strings.Join(known, ", "))
		}
	}
	return nil
}

// objectField returns the JSON object under a top-level key. Neither the object nor any name in it
// may be empty.
func objectField(top map[string]any, key string) (map[string]any, error) {
	m, ok := top[key].(map[string]any)
	if !ok || len(m) == 0 {
		return nil, fmt.Errorf("%s: want an object with at least one name", key)
	}
	for name := range m {
		if name == "" {
			return nil, fmt.Errorf("%s: a name is empty", key)
		}
	}
	return m, nil
}

// addressListField returns the list of addresses under key, or nil if the key is missing.
func addressListField(path string, m map[string]any, key string) ([]string, error) {
	if m[key] == nil {
		return nil, nil
	}
	found := toStringList(m[key])
	if found == nil {
		return nil, fmt.Errorf("%s.%s: want a list of addresses", path, key)
	}
	return found, nil
}

// toStringList converts a JSON array of non-empty strings. It returns nil for an empty array and
// for any other value.
func toStringList(value any) []string {
	list, _ := value.([]any)
	var found []string
	for _, v := range list {
		text, _ := v.(string)
		if text == "" {
			return nil
		}
		found = append(found, text)
	}
	return found
}

// fileNameField returns the file name under key, or "" if the key is missing. It resolves a
// relative name against dir, the directory of the cluster map.
func fileNameField(path string, m map[string]any, key, dir string) (string, error) {
	if m[key] == nil {
		return "", nil
	}
	name, _ := m[key].(string)
	if name == "" {
		return "", fmt.Errorf("%s.%s: want the name of a file", path, key)
	}
	if !filepath.IsAbs(name) {
		name = filepath.Join(dir, name)
	}
	return name, nil
}

// readQueueClusters returns the cluster names of one entry under "queues". pattern is a queue name,
// or a prefix followed by *.
func readQueueClusters(pattern string, value any, clusters map[string]any) ([]string, error) {
	path := "queues." + pattern
	if strings.Contains(strings.TrimSuffix(pattern, "*"), "*") {
		return nil, fmt.Errorf("%s: want a queue, or the begin of its name and one *", path)
	}
	names := toStringList(value)
	if name, ok := value.(string); ok && name != "" {
		names = []string{name}
	}
	if names == nil {
		return nil, fmt.Errorf("%s: want a cluster, or a list of clusters", path)
	}
	for i, name := range names {
		if clusters[name] == nil {
			return nil, fmt.Errorf("%s: there is no cluster %s", path, name)
		}
		if slices.Contains(names[:i], name) {
			return nil, fmt.Errorf("%s: names cluster %s twice", path, name)
		}
	}
	return names, nil
}
