package backups

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
)

// entryOf reads a word such as "/folder/" or "/file=SIZE".
func entryOf(word string) (string, Entry) {
	file, text, _ := strings.Cut(word, "=")
	size, _ := strconv.ParseInt(text, 10, 64)
	return strings.TrimSuffix(file, "/"), Entry{IsFolder: strings.HasSuffix(file, "/"), Size: size}
}

func TestOnlyWhatAFolderLacksIsDownloaded(t *testing.T) {
	const saved = "/a/ /a/x=100 /a/y=100 /b=100 /empty/ /marker=1"
	for _, c := range []struct{ name, saved, target, want string }{
		{"it has survived", saved, saved + " /new=5", "[], 0 of 4 missing, differing []"},
		{"only a marker", saved, "/marker=1", "[/], 3 of 4 missing, differing []"},
		{"only another file", saved, "/other=1", "[/], 4 of 4 missing, differing []"},
		{"one file is missing", saved, "/a/ /a/x=100 /b=100 /empty/ /marker=1", "[/a/y], 1 of 4 missing, differing []"},
		{"folders are missing", saved, "/b=100 /marker=1", "[/a /empty], 2 of 4 missing, differing []"},
		{"a folder is empty", saved, "/a/ /b=100 /empty/ /marker=1", "[/a], 2 of 4 missing, differing []"},
		{"a file has changed", saved, "/a/ /a/x=100 /a/y=7 /empty/ /marker=1", "[/b], 1 of 4 missing, differing [/a/y]"},
		{"a link in place of a folder", saved, "/a=0 /b=100 /empty/ /marker=1", "[], 0 of 4 missing, differing [/a]"},
		{"a folder in place of a file", "/b=100", "/b/", "[], 0 of 1 missing, differing [/b]"},
		{"a name that is no UTF-8", "/b=100 /\ufffd/ /\ufffd/x=900", "/b=100", "[/\ufffd], 0 of 2 missing, differing []"},
	} {
		target := map[string]Entry{}
		for word := range strings.FieldsSeq(c.target) {
			file, e := entryOf(word)
			target[file] = e
		}
		compared := newComparison(func(file string) (Entry, bool) {
			e, exists := target[file]
			return e, exists
		})
		for word := range strings.FieldsSeq(c.saved) {
			compared.add(entryOf(word))
		}
		if got := fmt.Sprintf("%v, %d of %d missing, differing %v", compared.finish(), compared.Missing, compared.Files, compared.Examples); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestEachFileSystemGetsItsOwnFiles(t *testing.T) {
	for _, c := range []struct{ wanted, part, want string }{
		{"/", "/", "[/]"},
		{"/", "/2024", "[/2024]"},
		{"/a /2024/b", "/", "[/a]"},
		{"/a /2024/b", "/2024", "[/2024/b]"},
		{"/a", "/2024", "[]"},
	} {
		in := transferJob{mountPoints: []string{"/", "/2024"}}
		if got := fmt.Sprint(in.pathsOnMount(c.part, strings.Fields(c.wanted))); got != c.want {
			t.Errorf("%s in %s: got %s, want %s", c.wanted, c.part, got, c.want)
		}
	}
}
