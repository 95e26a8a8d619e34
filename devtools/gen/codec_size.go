package main

import (
	"encoding/binary"
	"fmt"

	wire "google.golang.org/protobuf/encoding/protowire"
)

func (g *codecFile) emitSize(m *fastMessage) {
	if g.exactSize {
		g.emitExactSize(m)
	} else {
		g.emitMaxSize(m)
	}
}

func (g *codecFile) emitExactSize(m *fastMessage) {
	g.line("// size%s returns the size of m, for which isFast%[1]s must be true.", m.name)
	g.line("func size%s(m *%s) (n int) {", m.name, m.GoIdent)
	addMessage := func(f fastField, value string) {
		g.line("n += %d + %s(size%s(%s))", wire.SizeTag(f.number), protowire.Ident("SizeBytes"), f.Message.GoIdent.GoName, value)
	}
	for _, f := range m.fields {
		tag := wire.SizeTag(f.number)
		switch f.shape {
		case shapeScalar, shapeOptional:
			isSet := g.expand(f.kind().isSet, f)
			if f.shape == shapeOptional {
				isSet = fmt.Sprintf("m.%s != nil", f.GoName)
			}
			size := map[string]string{
				"Text": "#SizeBytes(len($))", "Blob": "#SizeBytes(len($))", "Bool": "1", "Fixed": "8", "Number": "#SizeVarint(" + f.kind().encode + ")",
			}[f.kind().method]
			g.line("if %s {\nn += %d + %s\n}", isSet, tag, g.expand(size, f))
		case shapeTime:
			g.line("if m.%s != nil {\nn += %d + %s(%s(m.%[1]s))\n}", f.GoName, tag, protowire.Ident("SizeBytes"), protoPackage.Ident("Size"))
		case shapeStringMap:
			panic("the log has no maps: " + f.Desc.FullName())
		case shapeMessage, shapeList:
			g.emitForEachMessage(f, addMessage)
		}
	}
	g.emitOneofSwitches(m, "", addMessage)
	g.line("return n\n}\n")
}

// The maximum encoded sizes of values.
const (
	maxNumberBytes = binary.MaxVarintLen64
	maxLengthBytes = binary.MaxVarintLen32
	maxTimeBytes   = 2 + 2*(1+maxNumberBytes) // length prefix, seconds and nanoseconds
)

// emitMaxSize generates maxSizeM. That function needs only one addition for each string, because it
// assumes the maximum size for every number.
func (g *codecFile) emitMaxSize(m *fastMessage) {
	g.line("// maxSize%s returns an upper bound of the bytes that write%[1]s appends.", m.name)
	g.line("func maxSize%s(m *%s) (n int) {\nif m == nil {\nreturn 0\n}", m.name, m.GoIdent)
	addMessage := func(f fastField, value string) {
		g.line("n += %d + maxSize%s(%s)", wire.SizeTag(f.number)+maxLengthBytes, f.Message.GoIdent.GoName, value)
	}
	fixed := 0
	for _, f := range m.fields {
		tag, method := wire.SizeTag(f.number), f.kind().method
		switch {
		case f.shape == shapeSlow, f.shape == shapeOneof:
		case f.shape == shapeMessage, f.shape == shapeList:
			g.emitForEachMessage(f, addMessage)
		case f.shape == shapeStringMap:
			g.line("for key, value := range m.%s {\nn += %d + len(key) + len(value)\n}", f.GoName, tag+3*maxLengthBytes+2)
		case f.shape == shapeTime:
			fixed += tag + maxTimeBytes
		case method == "Text", method == "Blob":
			fixed += tag + maxLengthBytes
			g.line("n += len(m.%s)", f.GoName)
		case method == "Bool":
			fixed += tag + 1
		default:
			fixed += tag + maxNumberBytes
		}
	}
	g.emitOneofSwitches(m, "", addMessage)
	g.line("return n + %d\n}\n", fixed)
}
