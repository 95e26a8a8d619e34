package main

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/compiler/protogen"

	"github.com/taskraft/taskraft/fsm/feature"
)

var featureComment = regexp.MustCompile(`^ feature\.(\w+)`)

// featureConstant returns the constant of package fsm/feature that starts the trailing comment of a
// log field, or "" if there is none.
func featureConstant(f *protogen.Field) string {
	if m := featureComment.FindStringSubmatch(string(f.Comments.Trailing)); m != nil {
		return "feature." + m[1]
	}
	return ""
}

// isAboveFloor reports whether a leader can serve below the level of a result of featureConstant.
func isAboveFloor(constant string) (bool, error) {
	name, ok := strings.CutPrefix(constant, "feature.")
	if !ok {
		return false, nil
	}
	source, err := os.ReadFile("fsm/feature/feature.go")
	if err != nil {
		return false, err
	}
	m := regexp.MustCompile(`\t` + name + ` += (\d+)`).FindSubmatch(source)
	if m == nil {
		return false, fmt.Errorf("%s: no such constant", constant)
	}
	level, err := strconv.Atoi(string(m[1]))
	return level > feature.Floor, err
}

func generateLevels(p *protogen.Plugin) error {
	var rows strings.Builder
	for _, m := range p.FilesByPath["log.proto"].Messages {
		for _, f := range m.Fields {
			if level := featureConstant(f); level != "" {
				fmt.Fprintf(&rows, "\"%s.%s\": %s,\n", m.Desc.Name(), f.Desc.Name(), level)
			}
		}
	}
	return writeGo(p, "fsm/internal/logcodec/features.gen.go", "var addedFields = map[string]uint16{\n"+rows.String()+"}\n")
}
