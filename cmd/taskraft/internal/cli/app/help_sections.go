package app

import (
	"slices"

	"github.com/spf13/cobra"
)

// Section is a heading in a list of commands, with the commands below it in alphabetical order.
type Section struct {
	Title    string
	Commands []*cobra.Command
}

// AddSection adds subcommands that the help lists under a title of their own.
func AddSection(group *cobra.Command, title string, subs ...*cobra.Command) {
	group.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, sub := range subs {
		sub.GroupID = title
	}
	group.AddCommand(subs...)
}

// Sections returns a group's visible subcommands, with the sections in the order in which they were added.
// Subcommands without a section come last.
func Sections(group *cobra.Command) []Section {
	var sections []Section
	for _, heading := range slices.Concat(group.Groups(), []*cobra.Group{{Title: "Commands"}}) {
		section := Section{Title: heading.Title}
		for _, sub := range group.Commands() {
			if sub.GroupID == heading.ID && sub.IsAvailableCommand() {
				section.Commands = append(section.Commands, sub)
			}
		}
		if len(section.Commands) > 0 {
			sections = append(sections, section)
		}
	}
	return sections
}
