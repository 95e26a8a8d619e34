package main

import "fmt"

// emitLastTimes generates a struct that caches the last value of each Duration and Timestamp field.
// The next item of a list usually repeats that value.
func (g *codecFile) emitLastTimes() {
	declared := false
	for _, m := range g.messages {
		for _, f := range m.fields {
			if f.shape != shapeTime {
				continue
			}
			if !declared {
				g.line("// lastTimes holds the last value that was read for each Duration and Timestamp field.\ntype lastTimes struct {")
				declared = true
			}
			g.line("%s times[%s]", f.hookName, f.Message.GoIdent)
		}
	}
	if declared {
		g.line("}\n")
	}
}

func (g *codecFile) emitRead(m *fastMessage) {
	r, params := receiverName(g.reader), "m"
	g.line("// read%s decodes b into the empty m. If it returns false, protobuf must decode b.", m.name)
	if m.isListItem {
		params = "m, last"
		g.line("// Strings equal to those of last, which may be nil, share their memory.")
	}
	g.line("func (%s *%s) read%s(b []byte, %s *%s) bool {", r, g.reader, m.name, params, m.GoIdent)
	for _, f := range m.fields {
		switch {
		case f.shape != shapeList:
		case m.isListItem: // most items have no such list, and counting its elements would parse each item twice
			g.line("var list%d %s[%s]", f.number, protofast.Ident("List"), f.Message.GoIdent)
		default:
			g.line("n%d, _ := %s(b, %[1]d)", f.number, protofast.Ident("Count"))
			g.line("list%d := %s.%s(n%[1]d)", f.number, r, f.hookName)
		}
	}
	g.line("f := %s(b)\nfor f.Next() {\nswitch f.Num {", protofast.Ident("Read"))
	for _, f := range m.fields {
		if f.shape != shapeSlow {
			g.line("case %d:", f.number)
			g.emitReadField(m, f)
		}
	}
	g.line("default:\nreturn false\n}\n}")
	for _, f := range m.fields {
		if f.shape == shapeList {
			g.line("m.%s = list%d.Items", f.GoName, f.number)
		}
	}
	g.line("return f.OK()\n}\n")
}

func (g *codecFile) emitReadField(m *fastMessage, f fastField) {
	r := receiverName(g.reader)
	readInto := func(target string) {
		if g.findCovered(f.Message).isListItem {
			target += ", nil"
		}
		g.line("if !%s.read%s(f.Body(), %s) {\nreturn false\n}", r, f.Message.GoIdent.GoName, target)
	}
	switch f.shape {
	case shapeScalar:
		g.line("m.%s = %s", f.GoName, g.readScalarExpr(m, f))
	case shapeOptional:
		g.line("m.%s = new(%s)", f.GoName, g.readScalarExpr(m, f))
	case shapeTime:
		g.line("m.%s = %s.%s.read(&f, %s)", f.GoName, r, f.hookName, timeKind(f.Field))
	case shapeMessage:
		g.line("m.%s = new(%s)", f.GoName, f.Message.GoIdent)
		readInto("m." + f.GoName)
	case shapeStringMap:
		g.line("%s.texts.Read(&f, &m.%s)", r, f.GoName)
	case shapeList:
		if m.isListItem {
			g.line("if list%d.Items == nil {\nlist%[1]d = %s.%s(f.Run())\n} else if list%[1]d.Full() {\nreturn false\n}", f.number, r, f.hookName)
			g.line("item, previous := list%d.NextLike(last.Get%s())", f.number, f.GoName)
		} else {
			g.line("item, previous := list%d.Next()", f.number)
		}
		g.line("f.Again(%s.read%s(f.Body(), item, previous))", r, f.Message.GoIdent.GoName)
	case shapeOneof:
		g.line("if m.%s != nil {\nreturn false\n}", f.Oneof.GoName)
		g.line("both := new(struct { // one allocation\nwrapper %s\nmessage %s\n})", f.GoIdent, f.Message.GoIdent)
		g.line("both.wrapper.%s, m.%s = &both.message, &both.wrapper", f.GoName, f.Oneof.GoName)
		readInto("&both.message")
	}
}

func (g *codecFile) readScalarExpr(m *fastMessage, f fastField) string {
	switch text := f.kind().method == "Text"; {
	case f.stored:
		return fmt.Sprintf("%s.%s(f.Body())", receiverName(g.reader), f.hookName)
	case text && m.isListItem:
		return fmt.Sprintf("f.Text(last.Get%s())", f.GoName)
	case text:
		return `f.Text("")`
	}
	return g.expand(f.kind().decode, f)
}
