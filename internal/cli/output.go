package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
)

// colour is an ANSI colour code. `homelabops logs` uses the five codes after red to distinguish services.
type colour int

const (
	red    colour = 31
	yellow colour = 33
)

// terminalOf returns the file descriptor of a stream, and whether the stream is a terminal.
func terminalOf(stream any) (int, bool) {
	file, isFile := stream.(*os.File)
	if !isFile {
		return 0, false
	}
	return int(file.Fd()), term.IsTerminal(int(file.Fd()))
}

// colourize returns text in colour c if out is a terminal that accepts colours, and unchanged otherwise.
func colourize(out io.Writer, c colour, text string) string {
	if _, isTerminal := terminalOf(out); !isTerminal || os.Getenv("NO_COLOR") != "" || os.Getenv("TERM") == "dumb" {
		return text
	}
	return fmt.Sprintf("\x1b[%dm%s\x1b[0m", c, text)
}

// oneLine removes control characters from text and collapses its whitespace into single spaces.
func oneLine(text string) string { return strings.Join(strings.Fields(mask.Plain(text)), " ") }

// printTable prints rows in aligned columns, with "-" for empty cells. The footer lines follow after a blank line.
func printTable(out io.Writer, rows [][]string, footer []string) error {
	const columnGap = 2
	table := tabwriter.NewWriter(out, 0, 0, columnGap, ' ', 0)
	for _, row := range rows {
		var cells []string
		for _, cell := range row {
			cells = append(cells, cmp.Or(oneLine(cell), "-"))
		}
		fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	if err := table.Flush(); err != nil || len(footer) == 0 {
		return err
	}

	_, err := fmt.Fprintf(out, "\n%s\n", strings.Join(footer, "\n"))
	return err
}

func jsonFlag(cmd *cobra.Command) *bool { return cmd.Flags().Bool("json", false, "print JSON") }

func printJSON(out io.Writer, value any) error {
	encoder := json.NewEncoder(out)
	encoder.SetIndent("", "  ")
	return encoder.Encode(value)
}
