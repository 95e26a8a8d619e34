package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/compiler/protogen"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// pythonRecordRoots are the messages that the Python client returns. The messages in their fields become
// records too.
var pythonRecordRoots = []protoreflect.Name{
	"Task", "Sweep", "Batch", "DeadGroup", "Queue", "Schedule", "Event", "Worker", "GetStatusResponse", "Member",
	"GetStateDigestResponse", "GetStateHashResponse", "Input", "ListKindsResponse", "PreviewTasksResponse",
}

// pythonRecordNames renames the messages whose names the SDK uses for something else.
var pythonRecordNames = map[protoreflect.Name]string{
	"Task": "TaskRecord", "Attempt": "AttemptRecord", "Step": "StepRecord", "Input": "InputRecord", "Batch": "BatchRecord",
	"Queue": "QueueRecord", "Schedule": "ScheduleRecord", "Worker": "WorkerRecord", "Sweep": "SweepRecord",
	"GetStatusResponse": "MasterStatus", "GetStateDigestResponse": "StateDigest", "GetStateHashResponse": "StateHash",
	"ListKindsResponse": "KindReport", "PreviewTasksResponse": "Preview",
}

// pythonAlwaysSet are the message fields that read as an empty record instead of None.
var pythonAlwaysSet = []protoreflect.FullName{
	"taskraft.v1.Task.spec", "taskraft.v1.Queue.settings", "taskraft.v1.Schedule.spec", "taskraft.v1.ScheduleSpec.task",
}

// pythonRecordWriter collects the generated Python classes. Each class comes after the classes that
// its fields refer to.
type pythonRecordWriter struct {
	seen    map[protoreflect.FullName]bool
	enums   strings.Builder
	classes strings.Builder
}

func generatePythonRecords(p *protogen.Plugin) error {
	w := pythonRecordWriter{seen: map[protoreflect.FullName]bool{}}
	for _, name := range pythonRecordRoots {
		m, err := findMessage(p, protoreflect.FullName("taskraft.v1").Append(name))
		if err != nil {
			return err
		}
		w.emitClass(m)
	}
	return writeSection(p, "sdk/python/taskraft/records.py", w.enums.String()+w.classes.String()+"\n\n")
}

// emitClass generates the class of a message on first use, and returns the class's name.
func (w *pythonRecordWriter) emitClass(m *protogen.Message) string {
	name, renamed := pythonRecordNames[m.Desc.Name()]
	if !renamed {
		name = string(m.Desc.Name())
	}
	if w.seen[m.Desc.FullName()] {
		return name
	}
	w.seen[m.Desc.FullName()] = true
	var b strings.Builder
	fmt.Fprintf(&b, "\n\nclass %s(Record):\n%s\n", name, docstring(renameSubject(m, name)))
	for _, f := range m.Fields {
		annotation, field := w.fieldDecl(f)
		fmt.Fprintf(&b, "    %s: Field[%s] = %s\n", f.Desc.Name(), annotation, field)
		b.WriteString(docstring(f.Comments))
	}
	w.classes.WriteString(b.String())
	return name
}

// docstring returns the comments as the docstring of a class or an attribute, or "" if there are none.
func docstring(c protogen.CommentSet) string {
	lines := wrap(string(c.Leading+c.Trailing), 90)
	if len(lines) == 0 {
		return ""
	}
	text := strings.NewReplacer(`\`, `\\`, `"`, "`").Replace(strings.Join(lines, "\n    "))
	return `    """` + text + `"""` + "\n"
}

// fieldDecl returns the type of a field and the expression for its descriptor.
func (w *pythonRecordWriter) fieldDecl(f *protogen.Field) (annotation, field string) {
	if f.Desc.IsMap() {
		annotation, read, _ := w.valueType(f.Message.Fields[1])
		return "dict[str, " + annotation + "]", "mapping(" + read + ")"
	}
	annotation, read, zero := w.valueType(f)
	switch {
	case f.Desc.IsList():
		return "list[" + annotation + "]", "repeated(" + read + ")"
	case f.Desc.HasPresence() && !slices.Contains(pythonAlwaysSet, f.Desc.FullName()):
		return annotation + " | None", "optional(" + read + ")"
	}
	return annotation, "Field(" + read + ", " + zero + ")"
}

// valueType returns the Python type of one element of a field, the function that decodes it, and
// the JSON of its zero value.
func (w *pythonRecordWriter) valueType(f *protogen.Field) (annotation, read, zero string) {
	switch f.Desc.Kind() {
	case protoreflect.StringKind:
		return "str", "str", `""`
	case protoreflect.BytesKind:
		return "bytes", "b64decode", `""`
	case protoreflect.BoolKind:
		return "bool", "bool", "False"
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		return "float", "float", "0"
	case protoreflect.EnumKind:
		return w.emitEnum(f.Enum), "unchanged", strconv.Quote(string(f.Enum.Values[0].Desc.Name()))
	case protoreflect.MessageKind:
		switch f.Message.Desc.FullName() {
		case "google.protobuf.Timestamp":
			return "datetime", "read_time", ""
		case "google.protobuf.Duration":
			return "timedelta", "read_duration", ""
		}
		name := w.emitClass(f.Message)
		if f.Message == f.Parent { // a recursive field: the class is not defined yet while its body runs
			return name, "lambda value: " + name + "(value)", "{}"
		}
		return name, name, "{}"
	}
	return "int", "int", "0"
}

// emitEnum generates a Literal type of an enum's value names on first use, and returns the type's
// name.
func (w *pythonRecordWriter) emitEnum(e *protogen.Enum) string {
	if !w.seen[e.Desc.FullName()] {
		w.seen[e.Desc.FullName()] = true
		var names []string
		for _, v := range e.Values {
			names = append(names, strconv.Quote(string(v.Desc.Name()))+",")
		}
		fmt.Fprintf(&w.enums, "%s = Literal[\n    %s\n]\n", e.Desc.Name(), strings.Join(wrap(strings.Join(names, " "), 96), "\n    "))
	}
	return string(e.Desc.Name())
}
