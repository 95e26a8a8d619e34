package record

// SharedExtras caches one TaskExtras for each concurrency key. Tasks that have this key and no
// other optional field share that struct. Dropping the cache affects nothing but memory use.
type SharedExtras map[string]*TaskExtras

// maxCachedConcurrencyKeys is the maximum number of keys in a SharedExtras. That many keys take 4 MiB.
const maxCachedConcurrencyKeys = 1 << 14

// ForKey returns the cached TaskExtras for a task whose only optional field is this concurrency
// key. ok is false if none is cached. A task with the empty key needs no TaskExtras, so ForKey
// returns nil and true for that key.
func (s SharedExtras) ForKey(key string) (x *TaskExtras, ok bool) {
	if key == "" {
		return nil, true
	}
	x, ok = s[key]
	return x, ok
}

// Add caches the TaskExtras of a new task, if a concurrency key is the only field that is set in
// it.
func (s *SharedExtras) Add(x *TaskExtras) {
	if x == nil || x.sharedNumber != 0 || !x.hasOnlyKey() {
		return
	}
	if len(*s) >= maxCachedConcurrencyKeys {
		clear(*s)
	}
	if *s == nil {
		*s = make(SharedExtras)
	}
	x.sharedNumber = uint16(len(*s) + 1)
	x.sharedHash = x.hashStableFields()
	(*s)[x.ConcurrencyKey] = x
}

// hasOnlyKey reports whether x has a concurrency key and nothing else.
func (x *TaskExtras) hasOnlyKey() bool {
	return x.ConcurrencyKey != "" && len(x.Labels) == 0 && x.Trace == nil && x.IsPlain()
}

// SharedNumber returns the number of x's entry in the SharedExtras cache, through which tasks with
// the same concurrency key share x. It returns 0 if tasks do not share x. The numbers are small and
// are reused, so use them only to index another cache.
func (x *TaskExtras) SharedNumber() uint16 { return x.sharedNumber }
