package fwp

import (
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/taskraft/taskraft/fsm"
)

// Faktory accepts more names than Taskraft does. This file maps those names, the same way on every
// master and in every release. A name that is valid in Taskraft stays as it is.

const (
	maxQueueNameBytes = 64
	maxKindBytes      = 128
	maxJIDBytes       = 120 // with jidKeyPrefix before it, the limit of a unique key
)

var (
	validFaktoryQueue  = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)
	validTaskraftQueue = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]{0,63}$`)
	mappedQueuePattern = regexp.MustCompile(`^(.+)--([cp])([0-9a-f]{1,16})$`)
	// validWID leaves room for the name of a master in the id of a worker.
	validWID       = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.:-]{0,62}$`)
	invalidIDChars = regexp.MustCompile(`^[^A-Za-z0-9]+|[^A-Za-z0-9._-]+`)
)

// queueName returns the queue for a Faktory queue. Capitals become lower case, and a suffix has a bit
// for each of their positions: "Mail" is "mail--c1", and stays apart from "mail". A name that begins
// with punctuation gets a leading q, and p for the c. A name that is then too long ends in a hash.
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

// faktoryQueueName reverses queueName, except for a hash.
func faktoryQueueName(queue string) string {
	m := mappedQueuePattern.FindStringSubmatch(queue)
	if m == nil {
		return queue
	}
	name := []byte(m[1])
	if m[2] == "p" {
		name = name[1:]
	}
	capitals, _ := strconv.ParseUint(m[3], 16, 64) // at most 16 digits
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

// hashedName returns at most 59 characters that any id may have: the beginning of readable, and a hash of name.
func hashedName(readable, name string) string {
	sum := sha256.Sum256([]byte(name))
	readable = invalidIDChars.ReplaceAllString(readable[:min(len(readable), 40)], "")
	return strings.TrimPrefix(readable+"--h", "--") + hex.EncodeToString(sum[:8])
}

// workerName returns the part of a worker's id that stands for a wid. It is also its boot id.
func workerName(wid string) string {
	if validWID.MatchString(wid) {
		return wid
	}
	return hashedName(wid, wid)
}

// jidKey returns the value of the label jid.
func jidKey(jid string) string {
	if len(jid) <= maxJIDBytes && !strings.ContainsFunc(jid, isControl) {
		return jid
	}
	return hashedName(jid, jid)
}

// sanitizeText makes a text that is only displayed fit a field of most bytes.
func sanitizeText(text string, maxBytes int) string {
	return strings.Map(func(r rune) rune {
		if isControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(fsm.Clip(text, maxBytes), ""))
}

func isControl(r rune) bool { return r < ' ' || r == 0x7f }
