package stub

import (
	"strconv"
	"strings"
)

// Name is the stub's only argument.
const Name = "command-stub"

// SharedMemory is the directory of POSIX shared memory and named semaphores.
const SharedMemory = "/dev/shm"

// The file descriptors that the stub inherits.
const (
	SocketFD  = 3 // carries the plan to the stub, and its reports back
	RulesetFD = 4 // a Landlock ruleset, if Plan.Filter is set
	GroupFD   = 5 // the cgroup's file cgroup.procs, if Plan.Group is set
)

// Plan describes a command and its process.
type Plan struct {
	Path, Dir string
	Args, Env []string

	Group  bool     // join the cgroup
	Limits []uint64 // triples of resource, soft limit and hard limit
	User   []uint64 // user id, group id and supplementary group ids; empty for the worker's user

	// Filter is a seccomp program in the kernel's format. If it is set, the stub also applies the
	// Landlock ruleset, and drops all capabilities except those in the bit mask Keep.
	Filter string
	Keep   uint64

	// Isolate means that the stub has its own mount namespace, in which only the paths in Writable
	// stay writable.
	Isolate  bool
	Writable []string
	NoStdin  bool     // standard input is /dev/null
	MapIDs   []uint64 // the worker's user and group, if the stub has its own user namespace

	// SharedAccess, if not 0, makes an isolated stub mount an empty SharedMemory, and grants these
	// Landlock rights on it.
	SharedAccess uint64
}

// Encode returns the plan as the stub reads it. Both sides are the same executable, so the format
// needs no version.
func (p *Plan) Encode() []byte {
	c := planCodec{writing: true}
	p.encodeOrDecode(&c)
	return c.out
}

func decodePlan(data string) *Plan {
	p := new(Plan)
	p.encodeOrDecode(&planCodec{in: data})
	return p
}

// encodeOrDecode passes every field of p to c, which either encodes or decodes it.
func (p *Plan) encodeOrDecode(c *planCodec) {
	c.text(&p.Path)
	c.text(&p.Dir)
	c.text(&p.Filter)
	c.number(&p.Keep)
	c.number(&p.SharedAccess)
	for _, flag := range []*bool{&p.Group, &p.Isolate, &p.NoStdin} {
		text := strconv.FormatBool(*flag)
		c.text(&text)
		*flag = text == "true"
	}
	for _, texts := range []*[]string{&p.Args, &p.Env, &p.Writable} {
		encodeOrDecodeList(c, texts, c.text)
	}
	for _, numbers := range []*[]uint64{&p.Limits, &p.User, &p.MapIDs} {
		encodeOrDecodeList(c, numbers, c.number)
	}
}

// planCodec appends values to out if writing is set, and otherwise decodes them from in.
type planCodec struct {
	writing bool
	out     []byte
	in      string
}

func (c *planCodec) number(n *uint64) {
	if c.writing {
		c.out = append(strconv.AppendUint(c.out, *n, 10), ' ')
		return
	}
	digits, rest, ok := strings.Cut(c.in, " ")
	if !ok {
		fail("read the plan", errTruncated)
	}
	*n, _ = strconv.ParseUint(digits, 10, 64) // the worker wrote a valid number
	c.in = rest
}

func (c *planCodec) text(s *string) {
	n := uint64(len(*s))
	c.number(&n)
	if c.writing {
		c.out = append(c.out, *s...)
		return
	}
	if n > uint64(len(c.in)) {
		fail("read the plan", errTruncated)
	}
	*s, c.in = c.in[:n], c.in[n:]
}

func encodeOrDecodeList[T any](c *planCodec, items *[]T, item func(*T)) {
	n := uint64(len(*items))
	c.number(&n)
	if !c.writing {
		*items = make([]T, n)
	}
	for i := range *items {
		item(&(*items)[i])
	}
}
