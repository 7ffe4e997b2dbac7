package compose

import (
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// A shell sets PWD, and people run Compose in the folder of the project. So ${PWD} is ".", also in an included or extended file. compose-go would
// put that file's folder before a relative path, so it gets an absolute mark instead.
const pwdMark = "/.folder-of-the-project."

func withDot(text string) string { return strings.ReplaceAll(text, pwdMark, ".") }

// shellVariables returns those that Compose would get from a shell.
func (r *reader) shellVariables() types.Mapping {
	switch {
	case !r.reaches(OptionsLevel):
		return nil
	case r.PWDOfFile:
		return types.Mapping{"PWD": "."}
	}
	return types.Mapping{"PWD": pwdMark}
}

func withDots(marked map[string]string) map[string]string {
	all := maps.Clone(marked)
	for name, text := range all {
		all[name] = withDot(text)
	}
	return all
}

// resolvePWD replaces the mark in the name of a file that compose-go reads by itself.
func (r *reader) resolvePWD(written, text string) string {
	if !strings.Contains(text, pwdMark) {
		return text
	}

	if slices.ContainsFunc(r.values, func(v value) bool { return v.text == written && v.namesFile() }) {
		return strings.ReplaceAll(text, pwdMark, r.folder)
	}
	return text
}
