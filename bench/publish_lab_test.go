//go:build lab

package bench

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// section is the table of one benchmark in RESULTS.md.
type section struct{ title, comparedWith string }

var (
	besideDocker = section{"A stack compared with Docker Compose", "Docker"}
	withDefaults = section{"What clients notice with default settings", "Docker"}
	wholeHome    = section{"A whole home", "comparison"}
	atRest       = section{"At rest", "Docker"}
	manyApps     = section{"Many Apps", "without the provider"}
	switched     = section{"An App without data", "without the provider"}
	recreated    = section{"An App with data", "without the provider"}
	links        = section{"Between nodes", "without the provider"}
	largeVolume  = section{"A large volume", "without the provider"}
	imports      = section{"Imports", "without the provider"}
	backups      = section{"Backups", "without the provider"}
	readBackups  = section{"Reading backups", "comparison"}
	stackUpgrade = section{"PostgreSQL in a stack", "without the provider"}
	appUpgrade   = section{"PostgreSQL as an App", "without the provider"}

	published = []section{
		besideDocker, withDefaults, wholeHome, atRest, manyApps, switched, recreated, links, largeVolume, imports, backups, readBackups,
		stackUpgrade, appUpgrade,
	}

	// onlyPrinted has the rows that help developers, and answer no question of a user.
	onlyPrinted section
)

const (
	resultsFile = "RESULTS.md"
	heading     = "\n## "
)

// table returns the rows of this run as Markdown; "" if it has none. The goals are for developers, so RESULTS.md leaves them out.
func (s section) table(withGoals bool) string {
	header := []string{"measured", "this provider", cmp.Or(s.comparedWith, "floor"), "result", "range"}
	if withGoals {
		header = append(header, "goal")
	}
	line := func(cells []string) string { return "| " + strings.Join(cells[:len(header)], " | ") + " |\n" }

	var text string
	for _, r := range rows {
		if r.section == s {
			text += line(r.cells())
		}
	}
	if text == "" {
		return ""
	}

	rule := slices.Repeat([]string{"---"}, len(header))
	return heading + cmp.Or(s.title, "For developers") + "\n\n" + line(header) + line(rule) + text
}

// tableIn returns the section as a document has it; "" if it has none.
func (s section) tableIn(document string) string {
	for text := range strings.SplitSeq(document, heading) {
		if strings.HasPrefix(text, s.title+"\n") {
			return heading + text
		}
	}
	return ""
}

// TestMain prints the results, and writes them unless a benchmark has failed.
func TestMain(m *testing.M) {
	failed := m.Run() != 0
	if len(rows) == 0 {
		return
	}

	origin := machineAndVersions()
	fmt.Print(origin)
	for _, s := range slices.Concat(published, []section{onlyPrinted}) {
		fmt.Print(s.table(true))
	}

	if failed {
		return
	}
	if err := publish(origin); err != nil {
		log.Fatal(err)
	}
}

// publish writes the tables of this run, without mixing commits or machines. Only a whole `make bench` may discard those of another origin.
func publish(origin string) error {
	content, err := os.ReadFile(resultsFile)
	if err != nil {
		return err
	}
	old := string(content)
	introduction, _, _ := strings.Cut(old, "- Machine: ")

	if !strings.Contains(old, origin) {
		if flag.Lookup("test.bench").Value.String() != "." || earlier != "" {
			fmt.Println("\nbench/RESULTS.md is unchanged, because it is from another commit or machine. `make bench` replaces it.")
			return nil
		}
		old = ""
	}

	text := introduction + origin
	for _, s := range published {
		text += cmp.Or(s.table(false), s.tableIn(old))
	}
	return os.WriteFile(resultsFile, []byte(text), 0o644)
}

func machineAndVersions() string {
	processor := firstLine("sed -n 's/^model name[^:]*: //p' /proc/cpuinfo")
	machine := fmt.Sprintf("- Machine: %d cores of %s, Linux %s\n", runtime.NumCPU(), processor, firstLine("uname -r | cut -d- -f1"))

	cli := firstLine(`"$TF_ACC_TERRAFORM_PATH" version`)
	commit := cmp.Or(earlier, os.Getenv("COMMIT"))
	return machine + fmt.Sprintf("- Versions: provider %s, Incus %s, %s, %s\n", commit, firstLine("incus --version"), cli, runtime.Version())
}

// firstLine returns the first line of a shell command's output.
func firstLine(command string) string {
	out, err := exec.Command("sh", "-c", command).Output()
	if err != nil {
		return "unknown"
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line
}
