package main

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// route is an HTTP binding of an RPC. In a routeList, an RPC's main binding comes first.
type route struct{ rpc, method, path string }

type routeList []route

func readRoutes(file string) (routeList, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var config struct {
		HTTP struct{ Rules []map[string]any }
	}
	if err := yaml.Unmarshal(text, &config); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	var all routeList
	for _, rule := range config.HTTP.Rules {
		rpc := strings.TrimPrefix(fmt.Sprint(rule["selector"]), "taskraft.v1.")
		more, _ := rule["additional_bindings"].([]any)
		for _, binding := range append([]any{rule}, more...) {
			fields, _ := binding.(map[string]any)
			for _, method := range []string{"get", "post", "put", "patch", "delete"} {
				if path, ok := fields[method].(string); ok {
					all = append(all, route{rpc, strings.ToUpper(method), path})
				}
			}
		}
	}
	return all, nil
}

func (rs routeList) describe(rpc string) string {
	if i := slices.IndexFunc(rs, func(r route) bool { return r.rpc == rpc }); i >= 0 {
		return fmt.Sprintf("`%s %s`", rs[i].method, rs[i].path)
	}
	return "gRPC only"
}

var (
	// placeholder matches a variable part of a path in a route, an f-string, a template literal, a
	// Go format and a Go concatenation.
	placeholder = regexp.MustCompile(`\$?\{[^{}]*\}|%[sd]|" ?\+[^"]+\+ ?"`)
	pathStart   = regexp.MustCompile("[\"`]/v1/")
	pathOnly    = regexp.MustCompile(`^[\w/:*]+`)
	methodName  = regexp.MustCompile(`"(POST|PUT|PATCH|DELETE)"|http\.Method(Post|Put|Patch|Delete)`)
	// workerVerb matches the calls in which the SDKs' workers append a verb to their own path.
	workerVerb = regexp.MustCompile(`\.ask\(\s*"(\w+)"`)
)

// usedIn returns the RPCs whose paths occur in string literals of the source files below dir.
func (rs routeList) usedIn(dir, extension string) (rpcSet, error) {
	used := rpcSet{}
	return used, filepath.WalkDir(dir, func(file string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(file) != extension || strings.HasSuffix(file, "_test.go") {
			return err
		}
		source, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		inWorker := slices.Contains([]string{"worker", "_worker"}, filepath.Base(filepath.Dir(file)))
		if err := rs.scan(string(source), inWorker, used); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		return nil
	})
}

// scan adds the RPCs that a source file calls to used. It fails for a path that matches no route,
// so that a new style of writing paths does not go unnoticed.
func (rs routeList) scan(source string, inWorker bool, used rpcSet) error {
	var calls []route
	if inWorker {
		for _, m := range workerVerb.FindAllStringSubmatch(source, -1) {
			calls = append(calls, route{method: "POST", path: "/v1/workers/*:" + m[1]})
		}
	}
	for line := range strings.Lines(source) {
		method := "GET"
		if m := methodName.FindStringSubmatch(line); m != nil {
			method = strings.ToUpper(cmp.Or(m[1], m[2]))
		}
		for _, at := range pathStart.FindAllStringIndex(line, -1) {
			path := pathOnly.FindString(placeholder.ReplaceAllString(line[at[0]+1:], "*"))
			if !inWorker || !strings.HasPrefix(path, "/v1/workers/*") {
				calls = append(calls, route{method: method, path: path})
			}
		}
	}
	for _, call := range calls {
		matches := slices.DeleteFunc(slices.Clone(rs), func(r route) bool { return placeholder.ReplaceAllString(r.path, "*") != call.path })
		if len(matches) > 1 { // only an ambiguous path needs its HTTP method on the same line
			matches = slices.DeleteFunc(matches, func(r route) bool { return r.method != call.method })
		}
		if len(matches) != 1 {
			return fmt.Errorf("%s %s is not a route of server/web/routes.yaml", call.method, call.path)
		}
		used[matches[0].rpc] = true
	}
	return nil
}
