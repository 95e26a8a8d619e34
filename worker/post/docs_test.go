package post

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// languages describes how to run the verification functions in docs/guides/webhooks.md. Each driver
// reads one list of arguments for each call.
var languages = map[string]struct {
	run         []string
	before, end string
}{
	"php": {[]string{"php", "-r"}, "", `foreach (json_decode(stream_get_contents(STDIN)) as [$i, $t, $s, $b, $k]) {
		echo json_encode(from_taskraft($i, $t, $s, base64_decode($b), $k)), "\n"; }`},
	"ruby": {[]string{"ruby", "-e"}, "require 'json'\n", `JSON.parse($stdin.read).each { |i, t, s, b, k| puts from_taskraft?(i, t, s, b.unpack1("m"), k) }`},
	"python": {
		[]string{"python3", "-c"},
		"import json, sys\n",
		"for i, t, s, b, k in json.load(sys.stdin):\n    print(json.dumps(from_taskraft(i, t, s, base64.b64decode(b), k)))",
	},
	"js": {[]string{"node", "--input-type=module", "-e"}, `import { readFileSync } from "node:fs";` + "\n", `
		for (const [i, t, s, b, k] of JSON.parse(readFileSync(0))) { console.log(fromTaskraft(i, t, s, Buffer.from(b, "base64"), k)); }`},
}

// The verification functions in the documentation accept valid requests, and reject forged and
// stale ones.
func TestDocumentedFunctionsVerifySignatures(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/webhooks.md")
	if err != nil {
		t.Fatal(err)
	}
	body := []byte("{\"to\": \"é\"}\x00\xff")
	key := []byte(strings.Repeat("k", 32))
	other := []byte(strings.Repeat("o", 32))
	call := func(at time.Time, sent []byte, keys ...[]byte) []string {
		h := http.Header{}
		sign(h, keys, "17-abc", at, body)
		return []string{
			h.Get("webhook-id"), h.Get("webhook-timestamp"), h.Get("webhook-signature"),
			base64.StdEncoding.EncodeToString(sent), keyPrefix + base64.StdEncoding.EncodeToString(key),
		}
	}
	now := time.Now()
	unsigned := call(now, body, key)
	unsigned[0] = ""
	unsigned[1] = ""
	unsigned[2] = ""
	calls, err := json.Marshal([][]string{
		call(now, body, key),
		call(now, body, other, key), // during a key rotation
		call(now, body, other),
		call(now, append(body, ' '), key),
		call(now.Add(-6*time.Minute), body, key),
		call(now.Add(6*time.Minute), body, key),
		unsigned,
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, language := range languages {
		t.Run(name, func(t *testing.T) {
			code := regexp.MustCompile("(?s)```" + name + "\n(.*?)```").FindSubmatch(page)
			if code == nil {
				t.Fatal("the page has no function in this language")
			}
			if _, err := exec.LookPath(language.run[0]); err != nil {
				t.Skip("make unit installs it: ", err)
			}
			cmd := exec.CommandContext(t.Context(), language.run[0], append(language.run[1:], language.before+string(code[1])+language.end)...)
			cmd.Stdin = strings.NewReader(string(calls))
			out, err := cmd.CombinedOutput()
			if want := "true\ntrue\nfalse\nfalse\nfalse\nfalse\nfalse\n"; err != nil || string(out) != want {
				t.Errorf("%v\n%s\nwant\n%s", err, out, want)
			}
		})
	}
	example, err := os.ReadFile("../../examples/python/webapp.py")
	if code := regexp.MustCompile("(?s)```python\n(.*?)```").FindSubmatch(page); err != nil || !strings.Contains(string(example), string(code[1])) {
		t.Errorf("examples/python/webapp.py has another function than the page (%v)", err)
	}
}
