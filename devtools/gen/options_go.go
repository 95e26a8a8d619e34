package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/template"
	"time"

	"google.golang.org/protobuf/compiler/protogen"
)

// byHand lists the scalar options whose conversions are hand-written instead of generated.
var byHand = append([]string{"priority", "delay", "backoff", "at_latest"}, optionsWithoutLimit...)

// plainOption is a string, boolean, integer or duration option that has the same name in the API,
// the log and client.Task, so its conversions can be generated. In client.Task, its zero value
// means that it is not set. The fields are exported for the templates.
type plainOption struct {
	Name, Field, Client string // the option's names in the .proto files, in their Go code, and in client.Task
	Type                string // see taskOption.scalarType
	Optional            bool   // the log's field is a pointer
	Feature             string // the constant of the feature level that the option requires, if that is above the floor
	Noun                string // names the option in the error for a cluster below that level
	Want                string // the error text for an explicit zero, or "" if zero is valid
}

func (o taskOption) goName() string {
	if name, ok := strings.CutSuffix(o.GoName, "Id"); ok {
		return name + "ID"
	}
	return o.GoName
}

func newPlainOption(o taskOption, logSpec *protogen.Message) (plainOption, error) {
	i := slices.IndexFunc(logSpec.Fields, func(f *protogen.Field) bool { return f.GoName == o.GoName })
	if i < 0 {
		return plainOption{}, fmt.Errorf("%s: add a field of this name to TaskSpec in fsm/fsmpb/log.proto", o.Desc.FullName())
	}
	x := plainOption{
		Name: o.name, Field: o.GoName, Client: o.goName(), Type: o.scalarType(),
		Optional: logSpec.Fields[i].Desc.HasPresence(), Noun: strings.ReplaceAll(o.name, "_", " "),
	}
	constant := featureConstant(logSpec.Fields[i])
	needsCheck, err := isAboveFloor(constant)
	if needsCheck {
		x.Feature = constant
	}
	switch {
	case err != nil:
		return x, err
	case x.Type == "int" && (!x.Optional || !o.Desc.HasPresence() || o.min < 1):
		return x, fmt.Errorf("%s: want an optional int32 from 1, and an optional uint32 in the log, or list it in byHand", o.Desc.FullName())
	case x.Type == "int":
		x.Want = fmt.Sprintf("got 0, want %d to %d", o.min, o.max)
	case x.Type == "duration" && o.min > 0 && o.defaultValue != "never": // users write 0 to mean "never"
		x.Want = fmt.Sprintf("got 0s, want at least %v", time.Duration(o.min))
	}
	return x, nil
}

// IsSet returns a Go expression that is true if value, which has the option's type, is not zero.
func (x plainOption) IsSet(value string) string {
	return value + map[string]string{"string": ` != ""`, "int": " != 0", "duration": " != 0"}[x.Type]
}

var conversionTemplates = map[string]string{
	"rpc/spec.gen.go": `
// plainOptions checks the options that need no conversion of their own, and copies them to the log's spec.
func (s *Server) plainOptions(v *violations, in *taskraftv1.TaskSpec, out *fsmpb.TaskSpec) {
{{- range .}}{{$args := printf "%q, in.%s, tasklimit.Min%s, tasklimit.Max%[3]s" .Name .Field .Client}}
	{{if eq .Type "int"}}out.{{.Field}} = v.positive({{$args}})
	{{- else if eq .Type "duration"}}if in.{{.Field}} != nil {
		out.{{.Field}} = {{if .Optional}}new(v.duration({{$args}})){{else}}v.duration({{$args}}){{end}}
	}
	{{- else}}out.{{.Field}} = in.{{.Field}}{{end}}
	{{- if eq .Type "string"}}; v.text("{{.Name}}", in.{{.Field}}, tasklimit.Max{{.Client}}){{end}}
	{{- if .Feature}}
	if {{.IsSet (printf "out.Get%s()" .Field)}} && s.isBelowLevel(v, {{.Feature}}) {
		v.add("{{.Name}}", "%s", featureLevelMessage({{.Feature}}, "{{.Noun}}"))
	}{{end}}
{{- end}}
}

// givenOptions is the inverse of plainOptions.
func givenOptions(in *fsmpb.TaskSpec, out *taskraftv1.TaskSpec) {
{{- range .}}
	{{if eq .Type "string" "bool"}}out.{{.Field}} = in.{{.Field}}
	{{- else}}if in.{{.Field}} != {{if .Optional}}nil{{else}}0{{end}} {
		out.{{.Field}} = {{if eq .Type "int"}}new(int32(*in.{{.Field}})){{else}}duration(in.Get{{.Field}}()){{end}}
	}{{end}}
{{- end}}
}`,
	"client/tasks.gen.go": `
// fillPlain writes the options that need no conversion of their own.
func (t *Task) fillPlain(s *taskraftv1.TaskSpec) {
{{- range .}}
	s.{{.Field}} = {{if eq .Type "int"}}integer(t.{{.Client}}){{else if eq .Type "duration"}}duration(t.{{.Client}}){{else}}t.{{.Client}}{{end}}
{{- end}}
}

// checkPlain appends the plain options that are not UTF-8.
func (t *Task) checkPlain(bad []Field, prefix string) []Field {
{{- range .}}{{if eq .Type "string"}}
	if !isText(t.{{.Client}}) {
		bad = checkText(bad, prefix+"{{.Name}}", t.{{.Client}})
	}
{{- end}}{{end}}
	return bad
}

// plainLevel returns the feature level that the plain options need, or 0.
func (t *Task) plainLevel() (level uint32) {
{{- range .}}{{if .Feature}}
	if {{.IsSet (print "t." .Client)}} {
		level = max(level, {{.Feature}})
	}
{{- end}}{{end}}
	return level
}`,
	"client/taskjson/options.gen.go": `
// overlayPlain is Overlay for the options that need no conversion of their own.
func overlayPlain(t *client.Task, s *taskraftv1.TaskSpec) {
{{- range .}}
	t.{{.Client}} = cmp.Or({{if eq .Type "int"}}int(s.Get{{.Field}}()){{else}}s.Get{{.Field}}(){{end}}{{if eq .Type "duration"}}.AsDuration(){{end}}, t.{{.Client}})
{{- end}}
}

// plainZero describes a plain option that is explicitly zero and must not be, or returns "".
func plainZero(s *taskraftv1.TaskSpec) string {
{{- range .}}{{if .Want}}
	if s.{{.Field}} != nil && s.Get{{.Field}}(){{if eq .Type "duration"}}.AsDuration(){{end}} == 0 {
		return "{{.Name}}: {{.Want}}"
	}
{{- end}}{{end}}
	return ""
}`,
}

func generateConversions(p *protogen.Plugin, options []taskOption) error {
	logSpec, err := findMessage(p, "taskraft.fsm.TaskSpec")
	if err != nil {
		return err
	}
	var plain []plainOption
	for _, o := range options {
		if o.scalarType() != "" && !slices.Contains(byHand, o.name) {
			x, err := newPlainOption(o, logSpec)
			if err != nil {
				return err
			}
			plain = append(plain, x)
		}
	}
	for file, text := range conversionTemplates {
		var code strings.Builder
		err = errors.Join(err, template.Must(template.New(file).Parse(text)).Execute(&code, plain), writeGo(p, file, code.String()))
	}
	return err
}
