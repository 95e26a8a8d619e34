package fsm

// keyExtras are the extras of tasks that have nothing but a concurrency key, by that key: such tasks
// share them, with those that have ended, too. It is no part of the table: dropping it changes nothing
// but memory use.
type keyExtras map[string]*TaskExtras

// maxKeyExtras is how many keys it has at most. They take 4 MiB.
const maxKeyExtras = 1 << 14

// of returns the extras of a task that has at most a key. It changes nothing; false: there are none yet.
func (all keyExtras) of(key string) (x *TaskExtras, ok bool) {
	if key == "" {
		return nil, true
	}
	x, ok = all[key]
	return x, ok
}

// add has later tasks share the extras of a new one, if it has only a key.
func (all *keyExtras) add(x *TaskExtras) {
	if x == nil || x.shared != 0 || !x.isOnlyKey() {
		return
	}
	if len(*all) >= maxKeyExtras {
		clear(*all)
	}
	if *all == nil {
		*all = make(keyExtras)
	}
	x.shared, x.sharedHash = uint16(len(*all)+1), x.hashSubmitted()
	(*all)[x.ConcurrencyKey] = x
}

// isOnlyKey reports whether x has a concurrency key and nothing else.
func (x *TaskExtras) isOnlyKey() bool {
	return x.ConcurrencyKey != "" && len(x.Labels) == 0 && x.Trace == nil && x.Plain()
}
