package main

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/compiler/protogen"
)

func (g *codecFile) emitWrite(m *fastMessage) {
	w := receiverName(g.writer)
	g.line("// write%s appends the fields of m. If it returns false, the output is incomplete and", m.name)
	g.line("// protobuf must encode m.\nfunc (%s *%s) write%s(m *%s) bool {", w, g.writer, m.name, m.GoIdent)
	g.emitSlowFieldCheck(m)
	writeMessage := func(f fastField, value string) {
		g.line("start := %s.Open(%d)", w, f.number)
		g.line("if !%s.write%s(%s) {\nreturn false\n}\n%[1]s.Close(start)", w, f.Message.GoIdent.GoName, value)
	}
	for _, f := range m.fields {
		switch f.shape {
		case shapeScalar:
			g.line("%s.%s(%d, %s)", w, f.kind().method, f.number, g.expand(f.kind().encode, f))
		case shapeOptional:
			g.line("if m.%s != nil {\n%s.Present(%d, %s)\n}", f.GoName, w, f.number, g.expand(f.kind().encode, f))
		case shapeTime:
			g.line("%s.%s(%d, m.%s)", w, timeKind(f.Field), f.number, f.GoName)
		case shapeStringMap:
			g.line("%s.Texts(%d, m.%s)", w, f.number, f.GoName)
		case shapeMessage, shapeList:
			g.emitForEachMessage(f, writeMessage)
		}
	}
	g.emitOneofSwitches(m, "default:\nreturn false\n", writeMessage)
	g.line("return true\n}\n")
}

func (g *codecFile) emitIsFast(m *fastMessage) {
	g.line("// isFast%s reports whether write%[1]s would return true.", m.name)
	g.line("func isFast%s(m *%s) bool {", m.name, m.GoIdent)
	g.emitSlowFieldCheck(m)
	check := func(f fastField, value string) {
		g.line("if !isFast%s(%s) {\nreturn false\n}", f.Message.GoIdent.GoName, value)
	}
	for _, f := range m.fields {
		if f.shape == shapeMessage || f.shape == shapeList {
			g.emitForEachMessage(f, check)
		}
	}
	g.emitOneofSwitches(m, "default:\nreturn false\n", check)
	g.line("return true\n}\n")
}

// emitSlowFieldCheck generates code that returns false if m is nil, has unknown fields, or sets a
// field that is not on the fast path. The code does not inspect nested messages.
func (g *codecFile) emitSlowFieldCheck(m *fastMessage) {
	conditions := []string{"m == nil", g.QualifiedGoIdent(protofast.Ident("HasUnknown")) + "(m)"}
	for _, f := range m.fields {
		condition := ""
		switch {
		case f.shape != shapeSlow:
		case oneofIndex(f.Field) >= 0:
			if len(m.variants(f.Oneof)) == 0 { // otherwise the type switch rejects it
				condition = fmt.Sprintf("m.%s != nil", f.Oneof.GoName)
			}
		case f.Desc.IsList() || f.Desc.IsMap():
			condition = fmt.Sprintf("len(m.%s) > 0", f.GoName)
		case f.Desc.HasPresence():
			condition = fmt.Sprintf("m.%s != nil", f.GoName)
		default: // a numeric type that is not in scalarKinds
			condition = fmt.Sprintf("m.ProtoReflect().Has(m.ProtoReflect().Descriptor().Fields().ByNumber(%d))", f.number)
		}
		if condition != "" && !slices.Contains(conditions, condition) {
			conditions = append(conditions, condition)
		}
	}
	g.line("if %s {\nreturn false\n}", strings.Join(conditions, " ||\n"))
}

// emitForEachMessage generates a nil check for a message field, or a loop for a list of messages.
// body generates the code inside it.
func (g *codecFile) emitForEachMessage(f fastField, body func(f fastField, value string)) {
	if f.shape == shapeList {
		g.line("for _, item := range m.%s {", f.GoName)
		body(f, "item")
	} else {
		g.line("if m.%s != nil {", f.GoName)
		body(f, "m."+f.GoName)
	}
	g.line("}")
}

// emitOneofSwitches generates a type switch for each oneof that has members on the fast path.
func (g *codecFile) emitOneofSwitches(m *fastMessage, otherwise string, body func(f fastField, value string)) {
	for _, oneof := range m.Oneofs {
		variants := m.variants(oneof)
		if len(variants) == 0 {
			continue
		}
		g.line("switch v := m.%s.(type) {\ncase nil:", oneof.GoName)
		for _, f := range variants {
			g.line("case *%s:", f.GoIdent)
			body(f, "v."+f.GoName)
		}
		g.line("%s}", otherwise)
	}
}

func (m *fastMessage) variants(oneof *protogen.Oneof) []fastField {
	return slices.DeleteFunc(slices.Clone(m.fields), func(f fastField) bool { return f.shape != shapeOneof || f.Oneof != oneof })
}
