package backups

import (
	"cmp"
	"encoding/json"
	"errors"
	"regexp"
	"strings"
	"time"
)

// This file interprets restic's error output. restic 0.18 uses the same exit code for most failures, so the cause has to be read from its messages.

var (
	// retryPattern matches the announcement of a retry, and captures the delay. The delays double, and restic itself gives up only after 15 minutes.
	retryPattern = regexp.MustCompile(`returned error, retrying after ([0-9.a-zµ]+):`)
	// ignoredErrorPattern matches the errors that restic 0.18.0 itself ignores: it can't forget or read a snapshot, but still exits with status 0.
	// The agent treats them as failures.
	ignoredErrorPattern = regexp.MustCompile(`(?i)^unable to remove |^ignoring "[0-9a-f]+"|^could not load snapshots`)
	// damagePattern matches the restore errors that are caused by the stored data, rather than by the connection or the target.
	damagePattern = regexp.MustCompile(`ciphertext verification failed|wrong data returned|decompress|too short|not found in repository|` +
		`does not exist|no such file or directory`)
	// finishedPattern matches the last line of a restore that had errors, but has attempted every file.
	finishedPattern = regexp.MustCompile(`There were \d+ errors`)
)

var (
	errUnreachable = errors.New("the repository does not answer")
	errFull        = errors.New("the repository is full. Free some space there, or lower keep")
	errOldRestic   = errors.New("it needs restic 0.18")
)

// knownCauses maps restic messages to errors that tell the user what to do. The first match wins.
var knownCauses = []struct {
	message *regexp.Regexp
	err     error
}{
	{regexp.MustCompile(`(?i)Save\(.*(no space left|quota|insufficient storage|cap exceeded)`), errFull},
	{regexp.MustCompile(`^unknown flag: --exclude-xattr`), errOldRestic},
	{
		regexp.MustCompile(`x509: certificate signed by unknown authority`),
		errors.New("the certificate of the repository's server is not trusted. " +
			"Put it, or its authority's certificate, into secrets_wo as a file, and set RESTIC_CACERT in environment to the path of that file"),
	},
	{regexp.MustCompile(`x509: `), errors.New("the certificate of the repository's server is not valid for its name, or at this time")},
	{
		regexp.MustCompile(`Host key verification failed`),
		errors.New("ssh does not know the key of the repository's server. Put the output of ssh-keyscan into secrets_wo, as /root/.ssh/known_hosts"),
	},
	{
		regexp.MustCompile(`Load key .*(libcrypto|invalid format|passphrase)`),
		errors.New("ssh can't read the key in secrets_wo. It needs the whole file of a private key without a passphrase"),
	},
	{regexp.MustCompile(`Permission denied \(.*publickey`), errors.New("the repository's server refuses the user or the SSH key in secrets_wo")},
	{
		regexp.MustCompile(`401 Unauthorized|Access Key Id you provided|signature we calculated`),
		errors.New("the repository's server refuses the login. Check secrets_wo"),
	},
}

// shownLines is how many of restic's last lines an error includes.
const shownLines = 6

// messages collects the error output of one restic process.
type messages struct {
	maxRetryDelay time.Duration   // give up once restic announces a longer delay than this
	lastLines     []string        // the last shownLines lines
	cause         error           // the first of knownCauses that matched a line
	failedFiles   map[string]bool // the files that a restore failed on; true if the reason is damaged data
	omitted       []omission      // the failures of a restore that concern only metadata
	hasFinished   bool            // a line matched finishedPattern
}

// add processes one line of output. It returns an error if restic should be stopped.
func (m *messages) add(line string) error {
	line = m.decode(line)
	if line == "" {
		return nil
	}

	m.lastLines = append(m.lastLines[max(0, len(m.lastLines)+1-shownLines):], line)
	for _, c := range knownCauses {
		if m.cause == nil && c.message.MatchString(line) {
			m.cause = c.err
		}
	}

	if ignoredErrorPattern.MatchString(line) {
		return errIncomplete
	}
	if found := retryPattern.FindStringSubmatch(line); found != nil {
		if pause, _ := time.ParseDuration(found[1]); pause > m.maxRetryDelay {
			m.lastLines = []string{line}
			return errUnreachable
		}
	}
	return nil
}

// decode returns the text of a line, which may be plain text or a JSON event, and records what the line says about a restore. It returns "" for a
// line that should be ignored.
func (m *messages) decode(line string) string {
	var event struct {
		Item    string `json:"item"`
		Message string `json:"message"`
		Error   struct {
			Message string `json:"message"`
		} `json:"error"`
	}
	if json.Unmarshal([]byte(line), &event) == nil {
		line = cmp.Or(event.Message, event.Error.Message, line)
	}

	if o, isMetadataOnly := parseOmission(event.Item, line); isMetadataOnly && event.Item != "" {
		m.omitted = append(m.omitted, o)
		return "" // rejected metadata doesn't explain a failure
	}
	if event.Item != "" { // the error is about one file of a restore
		m.failedFiles[event.Item] = m.failedFiles[event.Item] || damagePattern.MatchString(line)
		return event.Item + ": " + line
	}
	m.hasFinished = m.hasFinished || finishedPattern.MatchString(line)
	return strings.TrimSpace(line)
}

// restoredAllPossible reports whether a restore attempted every file, and failed only on damaged files and on metadata.
func (m *messages) restoredAllPossible() bool {
	failures := len(m.failedFiles) + len(m.omitted)
	return m.hasFinished && failures > 0 && len(m.damagedFiles()) == len(m.failedFiles)
}

// damagedFiles returns the files that a restore failed on, if damaged data explains the whole failure. So it returns nil not only if no file has
// failed, but also if the restore ended early, or if any file failed for another reason.
func (m *messages) damagedFiles() (files []string) {
	for file, isDamaged := range m.failedFiles {
		if !isDamaged || !m.hasFinished {
			return nil
		}
		files = append(files, file)
	}
	return files
}
