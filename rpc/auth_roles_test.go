package rpc_test

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// readRightsTable reads testdata/rights.tsv, which specifies independently of the code what each
// role may do. A cell says where a token needs the role: "queue" in the queue mail, "all" in all
// queues, and "any" in any queue. "-" means that the role never allows the call.
func readRightsTable(t *testing.T) (roles []string, rows [][]string) {
	t.Helper()
	data, err := os.ReadFile("testdata/rights.tsv")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(data)) {
		rows = append(rows, strings.Split(strings.TrimSuffix(line, "\n"), "\t"))
	}
	return rows[0][4:], rows[1:]
}

// grantScopes lists the queues in which a test's token is granted its role, each with the cells
// that such a grant satisfies.
var grantScopes = []struct {
	queues string
	cells  []string
}{{":mail", []string{"queue", "any"}}, {":other", []string{"any"}}, {"", []string{"queue", "any", "all"}}}

func TestRolesMatchRightsTable(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	k := startKeyedMaster(t)
	roles, rows := readRightsTable(t)
	known := make(map[string]bool)
	for i, role := range roles {
		for n, scope := range grantScopes {
			if role == "admin" && scope.queues != "" {
				continue
			}
			m := k.dialWithTokenCert(k.createToken(role+strconv.Itoa(n), role+scope.queues))
			for _, row := range rows {
				if row[0] == "" { // only over HTTP
					continue
				}
				known[row[0]] = true
				err := callJSON(t, m.conn, row[0], k.fillPlaceholders(row[1]))
				want := slices.Contains(scope.cells, row[4+i])
				if got := status.Code(err); (got != codes.PermissionDenied) != want || got == codes.Unauthenticated || got == codes.Unimplemented {
					t.Errorf("%s%s, %s %s: %v, want it allowed: %v", role, scope.queues, row[0], row[1], err, want)
				}
			}
		}
	}
	protoregistry.GlobalFiles.RangeFilesByPackage("taskraft.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			for j := range s.Methods().Len() {
				if name := string(s.Name() + "." + s.Methods().Get(j).Name()); !known[name] && s.Name() != "TaskExecutor" {
					t.Errorf("testdata/rights.tsv has no row for %s", name)
				}
			}
		}
		return true
	})
}

// fillPlaceholders replaces the placeholders in a request with the ids of new resources, because
// earlier calls may have changed the old ones.
func (k *keyedMaster) fillPlaceholders(request string) string {
	k.t.Helper()
	for placeholder, value := range map[string]func() string{
		"{task}": func() string {
			return strconv.FormatUint(submit(k.t, k.testMaster, &taskraftv1.TaskSpec{Queue: "mail"}), 10)
		},
		"{ended}": func() string {
			id := submit(k.t, k.testMaster, &taskraftv1.TaskSpec{Queue: "mail"})
			if _, err := k.CancelTask(k.t.Context(), &taskraftv1.CancelTaskRequest{Id: id}); err != nil {
				k.t.Fatal(err)
			}
			return strconv.FormatUint(id, 10)
		},
		"{batch}": func() string {
			s, err := k.SubmitBatch(k.t.Context())
			if err == nil {
				err = s.Send(&taskraftv1.SubmitBatchRequest{Tasks: []*taskraftv1.TaskSpec{{Queue: "mail"}}})
			}
			if err != nil {
				k.t.Fatal(err)
			}
			resp, err := s.CloseAndRecv()
			if err != nil {
				k.t.Fatal(err)
			}
			return strconv.FormatUint(resp.GetId(), 10)
		},
		"{schedule}": func() string {
			_, err := k.CreateSchedule(k.t.Context(), &taskraftv1.CreateScheduleRequest{Name: "s", Replace: true, Spec: &taskraftv1.ScheduleSpec{
				Cron: "0 3 1 1 *", Task: &taskraftv1.TaskSpec{Queue: "mail"},
			}})
			if err != nil {
				k.t.Fatal(err)
			}
			return "s"
		},
		"{worker}": func() string { k.numWorkers++; return "w" + strconv.Itoa(k.numWorkers) },
		"{closed}": func() string {
			addr, err := localcluster.FreeAddress()
			if err != nil {
				k.t.Fatal(err)
			}
			return addr[strings.LastIndexByte(addr, ':')+1:]
		},
	} {
		if strings.Contains(request, placeholder) {
			request = strings.ReplaceAll(request, placeholder, value())
		}
	}
	return request
}

// callJSON calls a method with a request in JSON, and returns the first error. For a stream, it
// reads only the messages that arrive immediately.
func callJSON(t *testing.T, conn *grpc.ClientConn, method, request string) error {
	t.Helper()
	service, name, _ := strings.Cut(method, ".")
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("taskraft.v1." + method))
	if err != nil {
		t.Fatal(err)
	}
	m := d.(protoreflect.MethodDescriptor)
	in, out := newMessage(t, m.Input()), newMessage(t, m.Output())
	if err := protojson.Unmarshal([]byte(request), in); err != nil {
		t.Fatalf("%s %s: %v", method, request, err)
	}
	path := "/taskraft.v1." + service + "/" + name
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if !m.IsStreamingClient() && !m.IsStreamingServer() {
		return conn.Invoke(ctx, path, in, out)
	}
	s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, path)
	if err != nil {
		return err
	}
	if err := s.SendMsg(in); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if !m.IsStreamingServer() || !m.IsStreamingClient() {
		_ = s.CloseSend() // always returns nil
	}
	messages := 1
	if name == "WatchTasks" { // its first message only confirms the watch
		messages = 2
	}
	for range messages {
		if err := s.RecvMsg(out); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	return nil
}

func newMessage(t *testing.T, d protoreflect.MessageDescriptor) proto.Message {
	t.Helper()
	m, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		t.Fatal(err)
	}
	return m.New().Interface()
}
