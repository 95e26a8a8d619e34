package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kballard/go-shellquote"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// reflectionClient calls a master as grpcurl does, with descriptors that it gets from the master's
// reflection service.
type reflectionClient struct {
	t           *testing.T
	conn        *grpc.ClientConn
	stream      reflectionpb.ServerReflection_ServerReflectionInfoClient
	descriptors descriptorpb.FileDescriptorSet // all files received so far, because a stream sends each import only once
}

func newReflectionClient(ctx context.Context, t *testing.T, addr string) *reflectionClient {
	t.Helper()
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	stream, err := reflectionpb.NewServerReflectionClient(conn).ServerReflectionInfo(ctx)
	must(t, err)
	t.Cleanup(func() { must(t, conn.Close()) })
	return &reflectionClient{t: t, conn: conn, stream: stream}
}

func (r *reflectionClient) query(req *reflectionpb.ServerReflectionRequest) *reflectionpb.ServerReflectionResponse {
	r.t.Helper()
	must(r.t, r.stream.Send(req))
	resp, err := r.stream.Recv()
	must(r.t, err)
	if e := resp.GetErrorResponse(); e != nil {
		r.t.Fatalf("reflection: %s", e.GetErrorMessage())
	}
	return resp
}

// listServices returns the names of the master's gRPC services.
func (r *reflectionClient) listServices() (names []string) {
	resp := r.query(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
	for _, s := range resp.GetListServicesResponse().GetService() {
		names = append(names, s.GetName())
	}
	return names
}

// loadDescriptors fetches the descriptors that service needs, and returns them together with all
// earlier ones.
func (r *reflectionClient) loadDescriptors(service string) *protoregistry.Files {
	r.t.Helper()
	resp := r.query(&reflectionpb.ServerReflectionRequest{
		MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: service},
	})
	for _, raw := range resp.GetFileDescriptorResponse().GetFileDescriptorProto() {
		file := new(descriptorpb.FileDescriptorProto)
		must(r.t, proto.Unmarshal(raw, file))
		if !slices.ContainsFunc(r.descriptors.File, func(f *descriptorpb.FileDescriptorProto) bool { return f.GetName() == file.GetName() }) {
			r.descriptors.File = append(r.descriptors.File, file)
		}
	}
	files, err := protodesc.NewFiles(&r.descriptors)
	must(r.t, err)
	return files
}

// call invokes the RPC name, which has the form service/method, with a JSON request. It returns the
// response as JSON.
func (r *reflectionClient) call(ctx context.Context, name, body string) string {
	r.t.Helper()
	service, method, _ := strings.Cut(name, "/")
	files := r.loadDescriptors(service)
	found, err := files.FindDescriptorByName(protoreflect.FullName(service))
	must(r.t, err)
	m := found.(protoreflect.ServiceDescriptor).Methods().ByName(protoreflect.Name(method))
	if m == nil {
		r.t.Fatalf("%s has no method %s", service, method)
	}
	types := dynamicpb.NewTypes(files)
	in := dynamicpb.NewMessage(m.Input())
	out := dynamicpb.NewMessage(m.Output())
	must(r.t, protojson.UnmarshalOptions{Resolver: types}.Unmarshal([]byte(body), in))
	if m.IsStreamingClient() {
		stream, err := r.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, "/"+name)
		must(r.t, err)
		must(r.t, stream.SendMsg(in))
		must(r.t, stream.CloseSend())
		must(r.t, stream.RecvMsg(out))
	} else {
		must(r.t, r.conn.Invoke(ctx, "/"+name, in, out))
	}
	response, err := protojson.MarshalOptions{Resolver: types}.Marshal(out)
	must(r.t, err)
	return string(response)
}

var grpcurlBlockPattern = regexp.MustCompile("(?s)```sh\n(grpcurl.*?)```(?:\n\n```json\n(.*?)```)?")

// TestPullPage makes every call in docs/sdks/pull-workers.md through reflection, without Taskraft's
// generated code, and compares the responses with the page.
func TestPullPage(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join(repoRoot, "docs/sdks/pull-workers.md"))
	must(t, err)
	c := newCluster(t)
	ctx := withTimeout(t, 2*time.Minute)
	leader, err := c.Leader(ctx)
	must(t, err)
	r := newReflectionClient(ctx, t, leader.GRPC)
	calls := 0
	for _, block := range grpcurlBlockPattern.FindAllStringSubmatch(string(text), -1) {
		response := ""
		for line := range strings.Lines(block[1]) {
			words, err := shellquote.Split(line)
			must(t, err)
			if words[len(words)-1] == "list" {
				if got := r.listServices(); !slices.Contains(got, "taskraft.v1.WorkerService") {
					t.Errorf("the services are %v", got)
				}
				continue
			}
			if len(words) != 6 || words[2] != "-d" || words[4] != "127.0.0.1:7400" {
				t.Fatalf("a call of another form: %s", line)
			}
			response = r.call(ctx, words[5], words[3])
			calls++
		}
		if block[2] == "" {
			continue
		}
		var want, got any
		must(t, json.Unmarshal([]byte(block[2]), &want))
		must(t, json.Unmarshal([]byte(response), &got))
		if diff := firstMismatch("", want, got); diff != "" {
			t.Errorf("%s\nanswers %s: %s", block[1], response, diff)
		}
	}
	if calls < 9 {
		t.Errorf("the page has %d calls", calls)
	}
}

// firstMismatch describes the first part of the JSON value want that is missing or different in
// got. It returns "" if there is none. got may have additional fields.
func firstMismatch(path string, want, got any) string {
	switch want := want.(type) {
	case map[string]any:
		got, _ := got.(map[string]any)
		for key, v := range want {
			if diff := firstMismatch(path+"."+key, v, got[key]); diff != "" {
				return diff
			}
		}
	case []any:
		got, _ := got.([]any)
		if len(got) != len(want) {
			return fmt.Sprintf("%s has %d items, want %d", path, len(got), len(want))
		}
		for i := range want {
			if diff := firstMismatch(fmt.Sprintf("%s[%d]", path, i), want[i], got[i]); diff != "" {
				return diff
			}
		}
	default:
		if want != got {
			return fmt.Sprintf("%s is %v, want %v", path, got, want)
		}
	}
	return ""
}
