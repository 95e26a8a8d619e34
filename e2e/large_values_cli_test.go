//go:build unix

package e2e

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestLargeValuesInTheCLI(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, _ = w.Write(body) // a failed write shows up when the result is compared
	}))
	defer echo.Close()
	startWorker(t, c, "w1", c.Addrs(), "--post", echo.URL)
	_, sh := newRunDir(t, c)
	sh(`set -exo pipefail; head -c 16777216 /dev/urandom > big; seq 100000 > text
		id=$(taskraft submit --kind echo --payload-file - < big)
		taskraft task result $id | cmp - big
		taskraft task get $id | grep -c '16777216 bytes'
		test $(taskraft task get $id -o json | wc -c) -gt 44000000
		test $(taskraft archive export | wc -c) -gt 44000000
		(printf '{"kind":"echo","payload":"'; base64 < big | tr -d '\n'; echo '"}') > tasks.jsonl
		taskraft batch results --results out $(taskraft submit -f tasks.jsonl --batch large); cmp out/1/stdout big
		taskraft submit --kind echo --payload-file text --follow | cmp - text
		id=$(taskraft submit --kind echo --delay 1h); taskraft task cancel $id >&2
		taskraft task retry $id --now --payload-file text >&2; taskraft task result $id | cmp - text
		taskraft queue set old --retain-count 0 --archive all >&2
		id=$(taskraft submit --queue old --kind echo --payload-file big); taskraft task cancel $id >&2
		taskraft task get $id -o json > archived; grep -q '"archived"' archived; test $(wc -c < archived) -gt 22000000
		taskraft task retry $id --to-queue default >&2; taskraft task result $id | cmp - big
		taskraft run --stdin cat < text | cmp - text
		taskraft run --env PATH --max-attempts 2 'taskraft step once -- sh -c "cat text; mv text gone" && test $TASKRAFT_ATTEMPT = 2' | cmp - <(seq 100000)`).expectExit(t, 0, "2\n")
	sh(`echo >> big; taskraft submit --kind echo --payload-file big`).expectExit(t, 2, "", "16MiB")
}
