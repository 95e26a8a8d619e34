package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	protoRoot  = "proto"
	protoDir   = "taskraft/v1" // relative to protoRoot, as in import statements
	routesFile = "server/web/routes.yaml"
)

// route is an HTTP rule in routesFile.
type route struct {
	Selector                 string
	Get, Post, Patch, Delete string
	Body                     string
	ResponseBody             string  `yaml:"response_body"`
	Additional               []route `yaml:"additional_bindings"`
}

func (r route) String() string {
	for method, path := range map[string]string{"GET": r.Get, "POST": r.Post, "PATCH": r.Patch, "DELETE": r.Delete} {
		if path != "" { // a route sets exactly one of these HTTP methods
			return code(method + " " + path)
		}
	}
	return ""
}

// apiPage collects the parts of the API reference.
type apiPage struct {
	routes   []route
	index    *markdownTable
	services []string
	types    []protoreflect.Descriptor // the types that are not shown with a method
}

// renderAPI returns the API reference: an index of the methods, a section for each service, and the
// shared types.
func renderAPI() (string, error) {
	var config struct{ HTTP struct{ Rules []route } }
	text, err := os.ReadFile(routesFile)
	if err != nil {
		return "", err
	}
	if err := yaml.Unmarshal(text, &config); err != nil {
		return "", fmt.Errorf("read %s: %w", routesFile, err)
	}
	files, err := compileProtos()
	if err != nil {
		return "", err
	}
	p := apiPage{routes: config.HTTP.Rules, index: newTable("Method", "HTTP endpoint", "Description")}
	for _, file := range files {
		for _, service := range toSlice(file.Services()) {
			p.addService(service)
		}
		for _, m := range toSlice(file.Messages()) {
			if !isRequestOrResponse(m) {
				p.types = append(p.types, m)
			}
		}
		for _, e := range toSlice(file.Enums()) {
			p.types = append(p.types, e)
		}
	}
	blocks := slices.Concat([]string{"## Endpoints", p.index.String()}, p.services, []string{"## Types"})
	slices.SortFunc(p.types, func(a, b protoreflect.Descriptor) int { return strings.Compare(string(a.Name()), string(b.Name())) })
	for _, d := range p.types {
		blocks = append(blocks, "### "+string(d.Name()), renderComment(d), memberTable(d))
	}
	return strings.Join(slices.DeleteFunc(blocks, func(b string) bool { return b == "" }), "\n\n"), nil
}

// compileProtos returns the descriptors of the API's files with their comments. task.proto and
// queue.proto come first.
func compileProtos() ([]protoreflect.FileDescriptor, error) {
	paths, err := filepath.Glob(filepath.Join(protoRoot, protoDir, "*.proto"))
	if err != nil {
		return nil, err
	}
	names := []string{protoDir + "/task.proto", protoDir + "/queue.proto"}
	for _, path := range paths {
		if name := protoDir + "/" + filepath.Base(path); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	compiler := protocompile.Compiler{
		Resolver:       protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{protoRoot}}),
		SourceInfoMode: protocompile.SourceInfoStandard,
	}
	compiled, err := compiler.Compile(context.Background(), names...)
	if err != nil {
		return nil, fmt.Errorf("compile %s: %w", protoDir, err)
	}
	files := make([]protoreflect.FileDescriptor, len(compiled))
	for i, file := range compiled {
		files[i] = file
	}
	return files, nil
}

func toSlice[T any](list interface {
	Len() int
	Get(int) T
},
) []T {
	out := make([]T, list.Len())
	for i := range out {
		out[i] = list.Get(i)
	}
	return out
}

func (p *apiPage) addService(service protoreflect.ServiceDescriptor) {
	p.services = append(p.services, "## "+string(service.Name()), renderComment(service))
	for _, m := range toSlice(service.Methods()) {
		name := string(m.Name())
		endpoint := "gRPC only"
		binding := "Available over gRPC only."
		if i := slices.IndexFunc(p.routes, func(r route) bool { return r.Selector == string(m.FullName()) }); i >= 0 {
			endpoint, binding = p.routes[i].String(), describeRoute(p.routes[i])
			if m.IsStreamingClient() && m.IsStreamingServer() {
				binding += " It is a [WebSocket](../sdks/http.md#websockets)."
			}
		}
		summary, _, _ := strings.Cut(strings.TrimPrefix(leadingComment(m), name+" "), ". ")
		p.index.addRow(link(name, name), endpoint, sentence(summary))
		p.services = append(p.services, "### "+name, renderComment(m), binding)
		p.addMessage("Request", m.Input(), m.IsStreamingClient())
		p.addMessage("Response", m.Output(), m.IsStreamingServer())
	}
}

func describeRoute(r route) string {
	var text strings.Builder
	text.WriteString("HTTP: " + r.String())
	for _, other := range r.Additional {
		text.WriteString(" or " + other.String())
	}
	text.WriteString(".")
	if r.Body != "" && r.Body != "*" {
		text.WriteString(" The request body is the field " + code(r.Body) + ".")
	}
	if r.ResponseBody != "" {
		text.WriteString(" The response body is the field " + code(r.ResponseBody) + ".")
	}
	return text.String()
}

func isRequestOrResponse(m protoreflect.MessageDescriptor) bool {
	return strings.HasSuffix(string(m.Name()), "Request") || strings.HasSuffix(string(m.Name()), "Response")
}

func (p *apiPage) addMessage(role string, m protoreflect.MessageDescriptor, stream bool) {
	if stream {
		role += " stream"
	}
	switch name := string(m.Name()); {
	case !isRequestOrResponse(m):
		p.services = append(p.services, "**"+role+":** "+link(name, name))
	case m.Fields().Len() == 0:
		p.services = append(p.services, "**"+role+":** "+code(name)+", which has no fields.")
	default:
		p.services = append(p.services, strings.TrimSpace("**"+role+":** "+code(name)+". "+renderComment(m)), memberTable(m))
	}
}

// memberTable returns a table of a message's fields or an enum's values.
func memberTable(d protoreflect.Descriptor) string {
	if enum, ok := d.(protoreflect.EnumDescriptor); ok {
		t := newTable("Value", "Description")
		for _, v := range toSlice(enum.Values()) {
			t.addRow(code(string(v.Name())), prose(leadingComment(v)+" "+trailingComment(v)))
		}
		return t.String()
	}
	t := newTable("Field", "Type", "Description")
	for _, f := range toSlice(d.(protoreflect.MessageDescriptor).Fields()) {
		text := leadingComment(f) + " " + trailingComment(f)
		if oneof := f.ContainingOneof(); oneof != nil && !oneof.IsSynthetic() {
			text += " Set at most one field of the group `" + string(oneof.Name()) + "`."
		}
		t.addRow(code(string(f.Name())), fieldType(f), prose(text))
	}
	return t.String()
}

func fieldType(f protoreflect.FieldDescriptor) string {
	if f.IsMap() {
		return "map of " + fieldType(f.MapKey()) + " to " + fieldType(f.MapValue())
	}
	var named protoreflect.Descriptor = f.Message()
	if f.Enum() != nil {
		named = f.Enum()
	}
	text := f.Kind().String()
	if named != nil {
		text = string(named.Name())
		if named.ParentFile().Package() == f.ParentFile().Package() {
			text = link(text, text)
		}
	}
	if f.IsList() {
		return "list of " + text
	}
	return text
}

func sourceLocation(d protoreflect.Descriptor) protoreflect.SourceLocation {
	return d.ParentFile().SourceLocations().ByDescriptor(d)
}

func leadingComment(d protoreflect.Descriptor) string {
	return strings.Join(strings.Fields(sourceLocation(d).LeadingComments), " ")
}

func trailingComment(d protoreflect.Descriptor) string { return sourceLocation(d).TrailingComments }

func renderComment(d protoreflect.Descriptor) string {
	return paragraphs(strings.ReplaceAll(sourceLocation(d).LeadingComments, "\n  ", "\n"))
}
