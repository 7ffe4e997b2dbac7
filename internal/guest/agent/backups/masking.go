package backups

import (
	"log"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file keeps secrets out of everything that leaves the agent. Pings, stored statuses, the errors of commands and log lines all pass through the
// same mask.Mask, which replaces each secret with a placeholder.

func maskOf(secrets backup.Secrets) *mask.Mask {
	m := &mask.Mask{}
	m.Secrets(secrets.Variables)
	m.Secret("ping_url", secrets.PingURL)
	const isPrivate = false // mask only the password in the repository's URL, not the whole URL
	m.Variable("repository", secrets.Settings.Repository, isPrivate)
	return m
}

// Masked returns the text of err with all secrets masked, or "" if err is nil.
func (p *Process) Masked(err error) string {
	if err == nil {
		return ""
	}
	return p.mask.Message(strings.TrimSpace(err.Error()))
}

// maskedLog masks the secrets in each log entry, and writes the entry to another logger.
type maskedLog struct {
	mask *mask.Mask
	to   *log.Logger
}

// Write implements io.Writer.
func (l maskedLog) Write(entry []byte) (int, error) {
	l.to.Print(l.mask.Message(string(entry)))
	return len(entry), nil
}
