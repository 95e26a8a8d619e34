package logcodec

import (
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
	"github.com/taskraft/taskraft/fsm/rights"
)

// Requirement names a field or value in a command, and the feature level that added it.
type Requirement struct {
	What  string
	Level uint16
}

// Exceeds reports whether a command uses a field or value that a feature level does not support,
// and returns the first such requirement.
func Exceeds(c *fsmpb.Command, level uint16) (r Requirement, exceeds bool) {
	if level >= feature.Newest {
		return r, false
	}
	r = fieldValueRequirement(c)
	if r.Level > level {
		return r, true
	}
	return versionedCommandFields.findUnsupportedField(c.ProtoReflect(), level)
}

// fieldValueRequirement returns the feature level that a command needs because of a field's value
// rather than the field itself. An example is an enum value that was added later than its field. It
// returns the zero Requirement if the command has no such value.
func fieldValueRequirement(c *fsmpb.Command) (r Requirement) {
	switch k := c.Kind.(type) {
	case *fsmpb.Command_SetQueue:
		fields := (*fsmpb.QueueSettings)(nil).ProtoReflect().Descriptor().Fields()
		for _, n := range k.SetQueue.GetUnset() {
			if f := fields.ByNumber(protoreflect.FieldNumber(n)); f != nil && requiredLevel(f) > r.Level {
				r = Requirement{string(f.Name()), requiredLevel(f)}
			}
		}
	case *fsmpb.Command_SetSchedule:
		switch Overlap(k.SetSchedule.GetOverlap()) {
		case OverlapQueue:
			return Requirement{"the overlap policy queue", feature.ScheduleRuns}
		case OverlapLatest:
			return Requirement{"the overlap policy latest", feature.LatestRuns}
		}
	case *fsmpb.Command_SetToken:
		grants, _ := rights.Parse(k.SetToken.GetRights())
		for _, g := range grants {
			if g.Role == rights.Signal || g.Role == rights.Backup {
				return Requirement{"the role " + string(g.Role), feature.NarrowRoles}
			}
		}
	case *fsmpb.Command_Fail:
		hasNewerKind := func(f *fsmpb.Failure) bool { return record.StepKind(f.GetPark().GetKind()) > record.StepCall }
		if slices.ContainsFunc(k.Fail.GetItems(), hasNewerKind) {
			return Requirement{"this kind of wait", feature.Workflows}
		}
	}
	return r
}

// requiredLevel returns the feature level that added a field, as named in the field's comment in
// log.proto. A master stops when it meets an unknown field, so a leader must not write a field
// while the cluster is below that level. The fields of a new message need no level of their own.
// TestFieldLevelsMatchReleases compares the levels with each release.
func requiredLevel(f protoreflect.FieldDescriptor) uint16 {
	return max(addedFields[string(f.Parent().Name()+"."+f.Name())], 1)
}

// versionedFieldList lists the fields of a message type that were added after feature level 1, or
// that contain such fields. Only these fields have to be examined to find out whether a feature
// level supports a command. That check must be cheap, because a cluster can run at an old feature
// level for a long time.
type versionedFieldList struct{ fields []versionedField }

// versionedField is a protobuf field with the feature level that added it.
type versionedField struct {
	protoreflect.FieldDescriptor
	level uint16
	// subfields lists the fields of this field's message type that were added after feature level
	// 1, or that contain such fields. It is nil if there are none.
	subfields *versionedFieldList
}

var versionedCommandFields = buildVersionedFieldList((*fsmpb.Command)(nil).ProtoReflect().Descriptor(), map[protoreflect.FullName]*versionedFieldList{})

// buildVersionedFieldList returns the versionedFieldList of a message type, or nil if no level has added a
// field to it at any depth. cache holds the results so far, which stops the recursion of TaskSpec.
func buildVersionedFieldList(d protoreflect.MessageDescriptor, cache map[protoreflect.FullName]*versionedFieldList) *versionedFieldList {
	if l, ok := cache[d.FullName()]; ok {
		return l
	}
	l := new(versionedFieldList)
	cache[d.FullName()] = l
	for i := range d.Fields().Len() {
		f := versionedField{FieldDescriptor: d.Fields().Get(i)}
		f.level = requiredLevel(f)
		if f.Message() != nil && !f.IsMap() {
			f.subfields = buildVersionedFieldList(f.Message(), cache)
		}
		if f.level > 1 || f.subfields != nil {
			l.fields = append(l.fields, f)
		}
	}
	if len(l.fields) == 0 {
		cache[d.FullName()] = nil
	}
	return cache[d.FullName()]
}

// findUnsupportedField returns the first field that is set in m, at any depth, and that a feature
// level does not support.
func (l *versionedFieldList) findUnsupportedField(m protoreflect.Message, level uint16) (r Requirement, exceeds bool) {
	for _, f := range l.fields {
		switch {
		case f.level <= level && f.subfields == nil, !m.Has(f.FieldDescriptor):
		case f.level > level:
			return Requirement{string(f.Name()), f.level}, true
		case f.IsList():
			list := m.Get(f.FieldDescriptor).List()
			for i := 0; i < list.Len() && !exceeds; i++ {
				r, exceeds = f.subfields.findUnsupportedField(list.Get(i).Message(), level)
			}
		default:
			r, exceeds = f.subfields.findUnsupportedField(m.Get(f.FieldDescriptor).Message(), level)
		}
		if exceeds {
			break
		}
	}
	return r, exceeds
}
