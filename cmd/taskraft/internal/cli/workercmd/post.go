package workercmd

import (
	"log/slog"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/worker"
	"github.com/taskraft/taskraft/worker/post"
)

// postConfig holds the settings of a worker that delivers tasks to a web application as webhooks.
type postConfig struct {
	url, keyFile string
	hold         string // a post.HoldScope

	keyRow, holdRow *settings.Row
}

func (p *postConfig) rows() settings.Table {
	p.keyRow = workerSetting("sign_key", settings.Row{
		Flag: "sign-key", Arg: "FILE", Value: settings.Path(&p.keyFile),
		Doc: "sign webhook requests with the key in this file; create one with taskraft key signing", Example: "sign.key",
	})
	p.holdRow = workerSetting("post_hold", settings.Row{
		Flag: "post-hold", Arg: "queue|key", Value: settings.Text(&p.hold, settings.OneOf("queue", "key")),
		Doc: "when the webhook responds with 429, or 503 and Retry-After, hold the task's queue or concurrency key for that time, and use no attempt", Example: "queue",
	})
	return settings.Table{workerSetting("post", settings.Row{
		Flag: "post", Arg: "URL", Value: settings.Text(&p.url, checkPostURL),
		Doc: "deliver tasks that are not commands to this URL (webhook)", Example: "http://127.0.0.1:3000/task",
	}), p.keyRow, p.holdRow}
}

func checkPostURL(s string) error {
	if _, err := post.ParseURL(s); err != nil {
		return &settings.Invalid{Problem: "not an HTTP URL", Want: "http://HOST:PORT/PATH or https://…"}
	}
	return nil
}

func (p *postConfig) check() (problems []settings.Problem) {
	if p.url != "" {
		return nil
	}
	for _, row := range []*settings.Row{p.keyRow, p.holdRow} {
		if given := row.Value.String(); given != "" {
			problems = append(problems, settings.Problem{Where: row.Where(), Problem: "given without --post", Got: phrase.Quoted(given), Want: "--post too", Do: "add --post URL"})
		}
	}
	return problems
}

func (p *postConfig) handler(log *slog.Logger) (worker.Handler, error) {
	h, err := post.Handler(post.Config{URL: p.url, SignKeyFile: p.keyFile, Hold: post.HoldScope(p.hold), Logger: log})
	if err != nil {
		return nil, exit.With(exit.Usage, "create a key file with taskraft key signing FILE", "--post, --sign-key: %w", err)
	}
	return h, nil
}
