// Package docs tests README.md and the documentation.
package docs

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const root = "../../.."

var (
	repository = os.DirFS(root)

	codeBlock   = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$")
	link        = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	ownURL      = regexp.MustCompile(`^https://github.com/homelabops/terraform-provider-homelabops/(blob|tree)/main/`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$|<a id="(.*?)">`)
	punctuation = regexp.MustCompile(`[^\w -]`)
)

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := fs.ReadFile(repository, file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// files returns the files of the repository that match the patterns. Each pattern must match a file.
func files(t *testing.T, patterns ...string) []string {
	t.Helper()
	var all []string
	for _, pattern := range patterns {
		found, err := fs.Glob(repository, pattern)
		if len(found) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		all = append(all, found...)
	}
	return all
}

func pages(t *testing.T) []string {
	return files(t, "*.md", "docs/*.md", "docs/*/*.md", "examples/README.md", "examples/*/README.md", "examples/*/*/README.md")
}

// anchors returns the anchors that GitHub creates for a page.
func anchors(text string) []string {
	var all []string
	for _, match := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		all = append(all, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(match[1]+match[2]), ""), " ", "-"))
	}
	return all
}

// TestLinksResolve checks all links into this repository. Links to pages end in .md: GitHub needs that, and the Terraform Registry removes it.
// The Registry serves the index at ".../docs", without a final slash, so a relative link on that page would leave the manual.
func TestLinksResolve(t *testing.T) {
	for _, page := range pages(t) {
		for _, match := range link.FindAllStringSubmatch(codeBlock.ReplaceAllString(read(t, page), ""), -1) {
			target, anchor, _ := strings.Cut(match[1], "#")
			switch {
			case ownURL.MatchString(target):
				target = path.Clean(ownURL.ReplaceAllString(target, ""))
			case strings.Contains(target, "://"):
				continue
			case target == "":
				target = page
			case page == "docs/index.md":
				t.Errorf("%s: the registry can't follow a relative link here: use the URL on GitHub for %s", page, match[1])
				continue
			default:
				target = path.Join(path.Dir(page), target)
				if strings.HasPrefix(page, "docs/") && !strings.HasPrefix(target, "docs/") {
					t.Errorf("%s: the registry has only docs/: use the URL on GitHub for %s", page, match[1])
				}
			}
			checkTarget(t, page, target, anchor)
		}
	}
}

func checkTarget(t *testing.T, from, target, anchor string) {
	t.Helper()
	if _, err := fs.Stat(repository, target); err != nil {
		t.Errorf("%s: %v", from, err)
	} else if anchor != "" && !slices.Contains(anchors(read(t, target)), anchor) {
		t.Errorf("%s: %s has no heading #%s", from, target, anchor)
	}
}

func TestLinksInMessagesResolve(t *testing.T) {
	inMessage := regexp.MustCompile(`\.ManualURL ?\+ ?"([\w/.-]+)#?([\w-]*)`)
	found := 0
	for _, file := range files(t, "internal/*/*.go", "internal/*/*/*.go", "internal/*/*/*/*.go") {
		for _, match := range inMessage.FindAllStringSubmatch(read(t, file), -1) {
			checkTarget(t, file, "docs/"+match[1], match[2])
			found++
		}
	}
	if found == 0 {
		t.Error("no message links to the manual")
	}
}

// TestEachPageHasAGroupAndAPlainDescription checks the headers. The Registry sorts the groups by name, and shows no links in a description.
func TestEachPageHasAGroupAndAPlainDescription(t *testing.T) {
	group := regexp.MustCompile(`subcategory: "(1\. Start|2\. Set up|3\. Operate|4\. Apps and clusters|5\. Reference)"`)
	for _, page := range files(t, "docs/*.md", "docs/*/*.md") {
		header, _, _ := strings.Cut(read(t, page), "\n---\n")
		if strings.Contains(header, ".md") {
			t.Errorf("%s has a link in its description", page)
		}
		if strings.HasPrefix(page, "docs/guides/") && !group.MatchString(header) {
			t.Errorf("%s is in none of the five groups", page)
		}
	}
}

func TestIndexLinksToEachGuide(t *testing.T) {
	if !strings.Contains(read(t, "README.md"), "](docs/index.md)") {
		t.Error("README.md has no link to docs/index.md")
	}
	index := read(t, "docs/index.md")
	for _, guide := range files(t, "docs/guides/*.md") {
		if !strings.Contains(index, "/blob/main/"+guide+")") {
			t.Errorf("docs/index.md has no link to %s", guide)
		}
	}
}

func TestTheSiteOfTheReadmeIsATestedExample(t *testing.T) {
	const example = "examples/modules/postgres-ha/example/main.tf"
	for _, block := range codeBlock.FindAllStringSubmatch(read(t, "README.md"), -1) {
		if block[1] == "hcl" && !isExcerpt(strings.ReplaceAll(block[2], "# …", "…"), read(t, example)) {
			t.Errorf("%s lacks this block of README.md:\n%s", example, block[2])
		}
	}
}
