package backups

import (
	"log"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// A message leaves the agent as a ping, a status, the error of a command or a line of its log. All have the same Mask.

func maskOf(secrets backup.Secrets) *mask.Mask {
	m := &mask.Mask{}
	m.Secrets(secrets.Variables)
	m.Secret("ping_url", secrets.PingURL)
	m.Variable("repository", secrets.Settings.Repository, false)
	return m
}

// Masked returns the text of an error as it may leave the agent; empty for nil.
func (p *Process) Masked(err error) string {
	if err == nil {
		return ""
	}
	return p.mask.Message(strings.TrimSpace(err.Error()))
}

// maskedLog passes each entry on to another log.
type maskedLog struct {
	mask *mask.Mask
	to   *log.Logger
}

// Write implements io.Writer.
func (l maskedLog) Write(entry []byte) (int, error) {
	l.to.Print(l.mask.Message(string(entry)))
	return len(entry), nil
}
