package main

import (
	"fmt"
	"regexp"
	"strings"

	"google.golang.org/protobuf/compiler/protogen"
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
