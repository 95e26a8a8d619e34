package clustermap

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// All errors of a file are looked for in the order of its keys' names, so that every SDK finds the
// same one first.
func sortedKeys(m map[string]any) []string { return slices.Sorted(maps.Keys(m)) }

// checkKeys finds a key that has no meaning, such as a misspelled one. at stands before its name.
func checkKeys(path string, m map[string]any, known ...string) error {
	for _, key := range sortedKeys(m) {
		if !slices.Contains(known, key) {
			return fmt.Errorf("%s%s: there is no such key: want %s", path, key, strings.Join(known, ", "))
		}
	}
	return nil
}

// objectField returns what a key of the file has, which may not be empty.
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

// addressListField returns a list of addresses; nil if there is none.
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

// toStringList returns a list of texts; nil if it is empty or has anything else.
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

// fileNameField returns the name of a file, which is relative to dir, where the map is.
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

// readQueueClusters returns the clusters that a queue, or all with a prefix, belong to.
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
