package faktory

import (
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/taskraft/taskraft/fsm"
)

// Faktory allows queue names, job ids and process ids that are invalid in Taskraft. This file
// converts them to valid ones, the same way on every master and in every release. A name that is
// already valid stays as it is.

const (
	maxQueueNameBytes = 64
	maxKindBytes      = 128
	// maxJIDBytes is the length above which a job id is hashed. With jidKeyPrefix added, a longer
	// id would exceed the size limit of a unique key.
	maxJIDBytes = 120
)

var (
	validFaktoryQueue  = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)
	validTaskraftQueue = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,63}$`)
	mappedQueuePattern = regexp.MustCompile(`^(.+)--([cp])([0-9a-f]{1,16})$`)
	// validWID matches a Faktory process id (wid) that can be used unchanged in a Taskraft worker
	// id. It must be short, because the worker id also contains the name of a master.
	validWID       = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.:-]{0,62}$`)
	invalidIDChars = regexp.MustCompile(`^[^A-Za-z0-9]+|[^A-Za-z0-9._-]+`)
)

// queueName maps a Faktory queue name to a Taskraft queue name. It converts capitals to lower case,
// and appends "--c" and a bit mask of their positions, so "Mail" becomes "mail--c1" and stays
// distinct from "mail". A name that starts with punctuation gets a leading "q", and "--p" instead
// of "--c". If the result is too long, it is truncated and ends in a hash.
func queueName(name string) string {
	if validTaskraftQueue.MatchString(name) {
		return name
	}
	lower := strings.ToLower(name)
	if validFaktoryQueue.MatchString(name) && len(name) <= maxQueueNameBytes {
		capitals := uint64(0)
		for i := range len(name) {
			if name[i] != lower[i] {
				capitals |= 1 << i
			}
		}
		mapped := lower + "--c" + strconv.FormatUint(capitals, 16)
		if strings.ContainsRune("._-", rune(name[0])) {
			mapped = "q" + lower + "--p" + strconv.FormatUint(capitals, 16)
		}
		if len(mapped) <= maxQueueNameBytes {
			return mapped
		}
	}
	return hashedName(lower, name)
}

// faktoryQueueName converts a Taskraft queue name back to the Faktory name. If queueName had to
// shorten the name with a hash, the original cannot be recovered, and queue is returned unchanged.
func faktoryQueueName(queue string) string {
	m := mappedQueuePattern.FindStringSubmatch(queue)
	if m == nil {
		return queue
	}
	name := []byte(m[1])
	if m[2] == "p" {
		name = name[1:]
	}
	capitals, _ := strconv.ParseUint(m[3], 16, 64) // cannot fail: the pattern allows at most 16 hex digits
	for i, c := range name {
		if capitals>>i&1 == 1 {
			name[i] = byte(unicode.ToUpper(rune(c)))
		}
	}
	if queueName(string(name)) != queue {
		return queue
	}
	return string(name)
}

// hashedName returns a prefix of readable followed by a hash of name. The result has at most 59
// characters, all of which are valid in any id.
func hashedName(readable, name string) string {
	sum := sha256.Sum256([]byte(name))
	readable = invalidIDChars.ReplaceAllString(readable[:min(len(readable), 40)], "")
	return strings.TrimPrefix(readable+"--h", "--") + hex.EncodeToString(sum[:8])
}

// workerName converts a Faktory process id (wid) to the NAME in the worker id NAME@MASTER. The
// result also serves as the worker's boot id, which identifies one run of a process.
func workerName(wid string) string {
	if validWID.MatchString(wid) {
		return wid
	}
	return hashedName(wid, wid)
}

// jidKey maps a jid to the value of the jid label. It hashes a jid that is too long or has control
// characters.
func jidKey(jid string) string {
	if len(jid) <= maxJIDBytes && !strings.ContainsFunc(jid, isControl) {
		return jid
	}
	return hashedName(jid, jid)
}

// sanitizeText truncates text to maxBytes, drops invalid UTF-8 and replaces control characters with
// spaces. The mapping is lossy, so it suits only text that is displayed.
func sanitizeText(text string, maxBytes int) string {
	return strings.Map(func(r rune) rune {
		if isControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(fsm.Clip(text, maxBytes), ""))
}

func isControl(r rune) bool { return r < ' ' || r == 0x7f }
