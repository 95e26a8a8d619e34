package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// additions is a descriptor, in text format, of the messages and fields that the next version adds
// to log.proto. Fields of an existing message are appended to that message.
const additions = `
message_type {
  name: "Command"
  field { name: "led" number: 1000 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".taskraft.fsm.Led" oneof_index: 0 }
}
message_type {
  name: "Led"
  field { name: "name" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING }
  field { name: "term" number: 2 label: LABEL_OPTIONAL type: TYPE_UINT64 }
}
message_type {
  name: "SetMember"
  field { name: "version" number: 1000 label: LABEL_OPTIONAL type: TYPE_STRING }
  field { name: "led_term" number: 1001 label: LABEL_OPTIONAL type: TYPE_UINT64 }
}`

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: vnext DIR")
		os.Exit(2)
	}
	overlay, err := writeOverlay(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, "vnext:", err)
		os.Exit(1)
	}
	fmt.Println(overlay)
}

func writeOverlay(dir string) (string, error) {
	file, err := nextLogDescriptor()
	if err != nil {
		return "", err
	}
	code, err := generate(file)
	if err != nil {
		return "", err
	}
	source := filepath.Join(dir, "log.pb.go.txt")
	overlay := filepath.Join(dir, "overlay.json")
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {"fsm/fsmpb/log.pb.go": source}})
	if err != nil {
		return "", err
	}
	return overlay, errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(source, []byte(code), 0o644), os.WriteFile(overlay, replace, 0o644))
}

// nextLogDescriptor returns log.proto with the additions.
func nextLogDescriptor() (*descriptorpb.FileDescriptorProto, error) {
	var added descriptorpb.FileDescriptorProto
	if err := prototext.Unmarshal([]byte(additions), &added); err != nil {
		return nil, err
	}
	file := protodesc.ToFileDescriptorProto(fsmpb.File_log_proto)
	for _, m := range added.GetMessageType() {
		if old := fsmpb.File_log_proto.Messages().ByName(protoreflect.Name(m.GetName())); old != nil {
			proto.Merge(file.GetMessageType()[old.Index()], m)
		} else {
			file.MessageType = append(file.MessageType, m)
		}
	}
	return file, nil
}

// generate runs protobuf's Go generator, in the version that go.mod names, as protoc would.
func generate(file *descriptorpb.FileDescriptorProto) (string, error) {
	request, err := proto.Marshal(&pluginpb.CodeGeneratorRequest{
		FileToGenerate: []string{file.GetName()}, ProtoFile: []*descriptorpb.FileDescriptorProto{file},
	})
	if err != nil {
		return "", err
	}
	cmd := exec.Command("go", "run", "google.golang.org/protobuf/cmd/protoc-gen-go")
	cmd.Stdin, cmd.Stderr = bytes.NewReader(request), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("run protoc-gen-go: %w", err)
	}
	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(out, &response); err != nil {
		return "", fmt.Errorf("read the output of protoc-gen-go: %w", err)
	}
	if len(response.GetFile()) != 1 {
		return "", fmt.Errorf("protoc-gen-go: %s", response.GetError())
	}
	return response.GetFile()[0].GetContent(), nil
}
