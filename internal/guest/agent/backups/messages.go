package backups

import (
	"cmp"
	"encoding/json"
	"errors"
	"regexp"
	"strings"
	"time"
)

// This file reads the messages of restic 0.18, which has one exit code for most failures.

var (
	// retrying announces the next try. The pauses double, and restic gives up only after 15 minutes.
	retrying = regexp.MustCompile(`returned error, retrying after ([0-9.a-zµ]+):`)
	// overlooked is the message of restic 0.18.0 if it can't forget or read a snapshot. It then exits with 0.
	overlooked = regexp.MustCompile(`(?i)^unable to remove |^ignoring "[0-9a-f]+"|^could not load snapshots`)
	// damaged matches why a file can't be restored if that lies in the stored data, and not in the connection or in the target.
	damaged = regexp.MustCompile(`ciphertext verification failed|wrong data returned|decompress|too short|not found in repository|` +
		`does not exist|no such file or directory`)
	// finished ends a restore that has tried all files.
	finished = regexp.MustCompile(`There were \d+ errors`)
)

var (
	errUnreachable = errors.New("the repository does not answer")
	errFull        = errors.New("the repository is full. Free some space there, or lower keep")
	errOldRestic   = errors.New("it needs restic 0.18")
)

// causes explain messages.
var causes = []struct {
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

const shownLines = 6

// messages collects the output of one run of restic.
type messages struct {
	patience   time.Duration // for the repository
	last       []string
	cause      error           // the first of causes
	unrestored map[string]bool // the files that a restore has failed on, and whether they are damaged
	omitted    []omission      // all its other failures
	finished   bool
}

// add takes a line, and returns a reason to give up.
func (m *messages) add(line string) error {
	line = m.decode(line)
	if line == "" {
		return nil
	}
	m.last = append(m.last[max(0, len(m.last)+1-shownLines):], line)
	for _, c := range causes {
		if m.cause == nil && c.message.MatchString(line) {
			m.cause = c.err
		}
	}
	if overlooked.MatchString(line) {
		return errIncomplete
	}
	if found := retrying.FindStringSubmatch(line); found != nil {
		if pause, _ := time.ParseDuration(found[1]); pause > m.patience {
			m.last = []string{line}
			return errUnreachable
		}
	}
	return nil
}

// decode returns the text of a line, which may be JSON.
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
	if o, is := omissionOf(event.Item, line); is && event.Item != "" {
		m.omitted = append(m.omitted, o)
		return "" // it is no cause of a failure
	}
	if event.Item != "" {
		m.unrestored[event.Item] = m.unrestored[event.Item] || damaged.MatchString(line)
		return event.Item + ": " + line
	}
	m.finished = m.finished || finished.MatchString(line)
	return strings.TrimSpace(line)
}

// gaveAllItCan reports whether a restore has failed only on damaged files and on metadata.
func (m *messages) gaveAllItCan() bool {
	failures := len(m.unrestored) + len(m.omitted)
	return m.finished && failures > 0 && len(m.damage()) == len(m.unrestored)
}

// damage returns the files that a restore has failed on, if it has given all others and the repository is damaged for each.
func (m *messages) damage() (files []string) {
	for file, isDamaged := range m.unrestored {
		if !isDamaged || !m.finished {
			return nil
		}
		files = append(files, file)
	}
	return files
}
