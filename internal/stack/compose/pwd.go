package compose

import (
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// pwdMark is the value of ${PWD} while compose-go reads the files.
//
// Files use ${PWD} because the shell sets it, and people run Compose in the project's folder. It should therefore mean that folder ("."), even in an
// included or extended file. However, compose-go resolves relative paths in such a file against that file's own folder. So PWD is set to this fake
// absolute path, which compose-go leaves alone, and which is replaced with "." afterwards.
const pwdMark = "/.folder-of-the-project."

// unmarkPWD replaces pwdMark with ".".
func unmarkPWD(text string) string { return strings.ReplaceAll(text, pwdMark, ".") }

// shellVariables returns the variables that Compose would inherit from a shell, which is only PWD.
func (r *reader) shellVariables() types.Mapping {
	if r.PWDOfFile { // in an included or extended file, "." is that file's own folder
		return types.Mapping{"PWD": "."}
	}
	return types.Mapping{"PWD": pwdMark}
}

// unmarkPWDInValues returns a copy of the variables with unmarkPWD applied to each value.
func unmarkPWDInValues(marked map[string]string) map[string]string {
	all := maps.Clone(marked)
	for name, text := range all {
		all[name] = unmarkPWD(text)
	}
	return all
}

// resolvePWD replaces pwdMark with the project's real folder if text is a path under include or extends, because compose-go has to open that file.
// written is the same text before variables were substituted.
func (r *reader) resolvePWD(written, text string) string {
	if !strings.Contains(text, pwdMark) {
		return text
	}

	if slices.ContainsFunc(r.scalars, func(v scalar) bool { return v.text == written && v.isIncludeOrExtends() }) {
		return strings.ReplaceAll(text, pwdMark, r.projectFolder)
	}
	return text
}
