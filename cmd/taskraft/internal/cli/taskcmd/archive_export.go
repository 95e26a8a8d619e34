package taskcmd

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func archiveExportCommand(a *app.App) *cobra.Command {
	f := new(filterFlags)
	var dir string
	finished := taskStates[4:]
	rows := settings.Table{
		{Flag: "dir", Arg: "DIR", Value: settings.Path(&dir), Doc: "read the files in this directory instead of asking the masters: a data directory, its archive/, or a copy of either"},
	}
	return a.Command(app.Spec{
		Use: "export [flags]", Short: "Write finished tasks as JSON lines, with their payloads and results",
		Long: `Write the finished tasks that match the flags to stdout, newest first, as one JSON object for
each line. That includes the tasks that are not archived yet, unless you give --archived.

The objects have the fields of taskraft task get -o json. The fields payload and result are
JSON values if the data is JSON, and strings if it is other text. Binary data is in
payload_base64 and result_base64. A large value that is gone leaves its reference
in spec.payload_blob or result_blob.

If a part of the archive is damaged or out of reach, the command writes the rest and exits
with status 1.`,
		Example: "  taskraft archive export --since 7d > week.jsonl\n  taskraft archive export --queue mail --state dead | jq -r .payload.to",
		Rows:    slices.Concat(f.rows(finished), rows, a.Config.ClientRows()), Check: f.check,
		Run: func(ctx context.Context, _ []string) error {
			if len(f.filter.States) == 0 && !strings.Contains(" "+f.extraFilterExpr, " state=") {
				f.filter.States = finished
			}
			out := bufio.NewWriter(a.Out)
			write := func(t *taskraftv1.Task) error { return exportTask(out, t) }
			if dir != "" {
				return errors.Join(exportDir(ctx, dir, f.String(), write), out.Flush())
			}
			return a.WithRead(ctx, func(ctx context.Context, c *client.Client) error {
				queuesWithoutPayload := make(map[string]bool) // queues in which some task has no payload
				_, incomplete, err := searchTasks(ctx, a, c, client.Search{Filter: f.String(), Full: true}, 0, func(t *taskraftv1.Task) error {
					if len(t.GetSpec().GetPayload()) == 0 && t.GetSpec().GetPayloadBlob() == "" {
						queuesWithoutPayload[t.GetSpec().GetQueue()] = true
					}
					t, err := taskview.LoadBlobs(ctx, a, c, t)
					if err != nil {
						return err
					}
					return write(t)
				})
				if err := errors.Join(err, out.Flush()); err != nil {
					return err
				}
				if incomplete {
					return exit.With(exit.Error, "taskraft archive status", "the export may lack tasks")
				}
				return warnAboutUnreadableQueues(ctx, a, slices.Sorted(maps.Keys(queuesWithoutPayload)))
			})
		},
	})
}

// warnAboutUnreadableQueues prints a warning for each of the queues in which the caller lacks the
// read role. The masters list the tasks of such a queue without payloads, so the export would
// otherwise look complete.
func warnAboutUnreadableQueues(ctx context.Context, a *app.App, queues []string) error {
	if len(queues) == 0 || !a.Caller.UsesTLS() {
		return nil
	}
	return a.WithTokenClient(ctx, func(ctx context.Context, t *app.TokenClient) error {
		caller, err := t.WhoAmI(ctx)
		if err != nil {
			return err
		}
		granted, err := rights.Parse(caller.GetMay())
		if err != nil {
			return fmt.Errorf("read the token's roles: %w", err)
		}
		for _, queue := range queues {
			if !granted.May(rights.Read, queue) {
				a.Warn("the export lacks payloads and results of queue %s: they require the role read:%s", queue, queue)
			}
		}
		return nil
	})
}

func exportDir(ctx context.Context, dir, filter string, write func(*taskraftv1.Task) error) error {
	if info, err := os.Stat(filepath.Join(dir, "archive")); err == nil && info.IsDir() { // dir is a whole data directory
		dir = filepath.Join(dir, "archive")
	}
	for t, err := range rpc.ReadArchive(ctx, dir, filter) {
		if invalid, ok := status.FromError(err); ok && err != nil {
			return exit.BadArguments(invalid.Message(), "taskraft archive export --help")
		} else if err != nil {
			return err
		}
		if err := write(t); err != nil {
			return err
		}
	}
	return nil
}

// exportTask writes t as one line of JSON. It clears the payload and the result in t.
func exportTask(out *bufio.Writer, t *taskraftv1.Task) error {
	payload, result := t.GetSpec().GetPayload(), t.GetResult()
	t.Spec.Payload, t.Result = nil, nil
	record, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(t)
	var line bytes.Buffer
	if err == nil {
		err = json.Compact(&line, record)
	}
	if err != nil {
		return fmt.Errorf("encode task %d: %w", t.GetId(), err)
	}
	line.Truncate(line.Len() - len("}"))
	exportData(&line, "payload", payload)
	exportData(&line, "result", result)
	line.WriteString("}\n")
	_, err = line.WriteTo(out)
	return err
}

// exportData appends data to line as a member of a JSON object. Valid JSON is embedded, other text
// becomes a string, and binary data is base64-encoded under name_base64. Empty data is omitted.
func exportData(line *bytes.Buffer, name string, data []byte) {
	var value any = string(data)
	switch text := utf8.Valid(data); {
	case len(data) == 0:
		return
	case !text:
		name, value = name+"_base64", data
	case json.Valid(data):
		value = json.RawMessage(data)
	}
	fmt.Fprintf(line, `,"%s":`, name)
	encoder := json.NewEncoder(line)
	encoder.SetEscapeHTML(false) // so that grep finds "Smith & Sons"
	_ = encoder.Encode(value)    // strings, bytes and valid JSON always encode
	line.Truncate(line.Len() - len("\n"))
}
