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
	besideDocker = section{"Beside Docker", "Docker"}
	withDefaults = section{"With default settings", "Docker"}
	wholeHome    = section{"A whole home", "beside"}
	atRest       = section{"At rest", "Docker"}
	manyApps     = section{"Many Apps", "floor"}
	switched     = section{"An App without data", "floor"}
	recreated    = section{"An App with data", "floor"}
	links        = section{"Between nodes", "floor"}
	largeVolume  = section{"A large volume", "floor"}
	imports      = section{"Imports", "floor"}
	backups      = section{"Backups", "floor"}
	stackUpgrade = section{"PostgreSQL in a stack", "floor"}
	appUpgrade   = section{"PostgreSQL as an App", "floor"}

	published = []section{
		besideDocker, withDefaults, wholeHome, atRest, manyApps, switched, recreated, links, largeVolume, imports, backups, stackUpgrade, appUpgrade,
	}

	// onlyPrinted has the rows that help developers, and answer no question of a user.
	onlyPrinted section
)

const (
	resultsFile = "RESULTS.md"
	heading     = "\n## "
)

// table returns the rows of this run as Markdown; "" if it has none.
func (s section) table() string {
	var text string
	for _, r := range rows {
		if r.section == s {
			text += r.String()
		}
	}
	if text == "" {
		return ""
	}

	const columns = "| measured | this provider | %s | result | spread | goal |\n| --- | --- | --- | --- | --- | --- |\n"
	return heading + cmp.Or(s.title, "For developers") + "\n\n" + fmt.Sprintf(columns, cmp.Or(s.comparedWith, "floor")) + text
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
		fmt.Print(s.table())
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
		text += cmp.Or(s.table(), s.tableIn(old))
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
