package cli

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/kballard/go-shellquote"
	"github.com/mitchellh/go-wordwrap"
	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/brief"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
)

// maxNameWidth limits the width of the name column, so that one long address doesn't push all lines to the right.
const maxNameWidth = 28

// printPlan prints the short form of a plan: the resources, the remaining errors and warnings, and the totals.
func printPlan(cmd *cobra.Command, saved savedPlan) {
	out := cmd.OutOrStdout()
	width := 0
	for _, r := range saved.shortPlan.Resources {
		if length := utf8.RuneCountInString(r.Name); length <= maxNameWidth {
			width = max(width, length)
		}
	}
	for _, r := range saved.shortPlan.Resources {
		printResource(out, r, width)
	}
	for _, m := range saved.shortPlan.Messages {
		printMessage(cmd, m)
	}

	if saved.hasFailed() { // print any output of Terraform that was not JSON, and no blank line if there is none
		fmt.Fprint(cmd.ErrOrStderr(), strings.TrimPrefix(saved.events.NonJSONText()+"\n", "\n"))
		return
	}
	if len(saved.shortPlan.Resources)+len(saved.shortPlan.Messages) > 0 {
		fmt.Fprintln(out)
	}
	if totals := saved.shortPlan.Totals(); totals != "" {
		if workspace := terraform.Workspace(); workspace != "default" {
			totals += fmt.Sprintf(", in the workspace %q", workspace)
		}
		fmt.Fprintf(out, "%s. The whole plan: %s\n", totals, wholePlanCommand(saved.arguments))
		return
	}
	fmt.Fprintln(out, "No changes.")
}

// printResource prints a resource's name in a column of the given width, with its change and warnings beside it.
func printResource(out io.Writer, r brief.Resource, width int) {
	paragraphs := r.Paragraphs()
	for _, w := range r.Warnings {
		paragraphs = append(paragraphs, colourize(out, yellow, w.Title+":")+" "+strings.ReplaceAll(w.Text, "\n\n", "\n"))
	}

	name := fmt.Sprintf("%-*s  ", width, mask.Plain(r.Name))
	indent := strings.Repeat(" ", width+2)
	text := wrap(out, strings.Join(paragraphs, "\n"), utf8.RuneCountInString(name))
	if r.IsDestructive {
		name = colourize(out, red, name)
	}
	fmt.Fprintln(out, name+strings.ReplaceAll(text, "\n", "\n"+indent))
}

// wholePlanCommand returns the command that shows the same plan in full. It leaves out -out, and the values of -var, which may be secrets.
func wholePlanCommand(arguments []string) string {
	words := []string{"homelabops", "plan", "--full"}
	for n := 0; n < len(arguments); n++ {
		name, value, hasValue := strings.Cut(arguments[n], "=")
		if !isFlag(name, "var") && !isFlag(name, "out") {
			words = append(words, shellquote.Join(arguments[n]))
			continue
		}

		if !hasValue && n+1 < len(arguments) {
			n++
			value = arguments[n]
		}
		if variable, _, _ := strings.Cut(value, "="); isFlag(name, "var") {
			words = append(words, "-var="+variable+"=…")
		}
	}
	return strings.Join(words, " ")
}

// printMessage prints a warning to standard output or an error to standard error, as Terraform does.
func printMessage(cmd *cobra.Command, m brief.Message) {
	out := cmd.OutOrStdout()
	label := colourize(out, yellow, "Warning:")
	if m.Severity == "error" {
		out = cmd.ErrOrStderr()
		label = colourize(out, red, "Error:")
	}

	if m.Location != "" {
		m.Title += " (" + mask.Plain(m.Location) + ")"
	}
	fmt.Fprintf(out, "\n%s %s\n", label, m.Title)
	if m.Text != "" {
		fmt.Fprintln(out, wrap(out, m.Text, 0))
	}
}

// wrap breaks text between words to fit the width of the terminal minus indent. It returns text unchanged if out is not a terminal or is too narrow.
func wrap(out io.Writer, text string, indent int) string {
	const narrowest = 30
	descriptor, isTerminal := terminalOf(out)
	columns, _, err := term.GetSize(descriptor)
	if !isTerminal || err != nil || columns-indent < narrowest {
		return text
	}
	return wordwrap.WrapString(text, uint(columns-indent))
}
