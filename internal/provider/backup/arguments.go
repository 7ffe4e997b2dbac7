package backup

import (
	"context"
	"maps"
	gopath "path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/operation/install"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/agent"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
)

// This file validates the arguments of a homelabops_backup and converts them to install.Backup, which installs the agents that run restic.

// parsedArguments holds the converted arguments, without unknown values. The embedded Reader collects the validation errors.
type parsedArguments struct {
	argument.Reader
	install.Backup
}

var (
	backEnds        = []string{"rest", "s3", "sftp", "b2", "azure", "gs", "swift", "rclone"}
	periods         = []string{"last", "hourly", "daily", "weekly", "monthly", "yearly"}
	variableName    = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	urlWithPassword = regexp.MustCompile(`://[^/@]*:.*@`)
	// reservedVariables are restic's environment variables that would override the resource's arguments.
	reservedVariables = []string{"RESTIC_REPOSITORY", "RESTIC_REPOSITORY_FILE", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD_COMMAND", "RESTIC_HOST"}
)

const invalidTitle = "Invalid backup"

// reject adds a validation error for the argument with the given name.
func (d *parsedArguments) reject(name, format string, args ...any) {
	d.Refuse(path.Root(name), invalidTitle, format, args...)
}

// readArguments validates and converts the arguments. The errors are in the result's Diagnostics.
func readArguments(m *model) *parsedArguments {
	d := &parsedArguments{}
	s := &d.Settings
	s.Name = m.ReadName(&d.Reader)
	s.Repository = m.Repository.ValueString()
	s.Schedule = m.Schedule.ValueString()
	s.TimeZone = m.TimeZone.ValueString()

	if _, err := s.Times(); err != nil && !m.Schedule.IsUnknown() { // Times parses the schedule in its time zone
		d.reject("schedule", "%s", sentence.Of(err))
	}
	if !m.Repository.IsUnknown() {
		d.checkRepository(m)
	}

	d.PingURL = agent.ReadURL(&d.Reader, invalidTitle, "ping_url", m.PingURL)
	d.App = m.ReadApp(&d.Reader)
	d.readKeep(m.Keep)
	d.readCheck(m.Check)
	d.readUploadLimit(m.UploadLimit)
	d.readVariables(m)
	return d
}

// defaultCheck reads a small repository completely each week, and a large one in the course of 20 weeks, because downloads may cost money.
var defaultCheck = backup.Check{Every: 7 * 24 * time.Hour, Percent: 5, ReadsAllUpTo: humanize.GiByte}

func (d *parsedArguments) readCheck(check types.Object) {
	d.Settings.Check = defaultCheck
	var m checkModel
	if !argument.IsSet(check) || !d.DecodeFields(context.Background(), path.Root("check"), check, &m) {
		return
	}

	if argument.IsSet(m.Every) {
		d.Settings.Check.Every = argument.ParseInterval(m.Every.ValueString())
	}
	if d.Settings.Check.Every <= 0 {
		d.reject("check", `check.every is %s, which is not an interval such as "7d" or "12h".`, m.Every)
	}
	if !argument.IsSet(m.Read) {
		return
	}

	digits, isPercentage := strings.CutSuffix(m.Read.ValueString(), "%")
	percent, err := strconv.ParseUint(digits, 10, 8)
	if !isPercentage || err != nil || percent > 100 {
		d.reject("check", `check.read is %s. Write a whole percentage from "0%%" to "100%%".`, m.Read)
	}
	d.Settings.Check.Percent = int(percent)
	d.Settings.Check.ReadsAllUpTo = 0
}

// maxUploadLimit is the highest upload_limit, in KiB per second. restic converts the limit to bytes, in an integer that has 32 bits on ARM.
const maxUploadLimit = 1 << 20

func (d *parsedArguments) readUploadLimit(limit types.String) {
	bytes, err := humanize.ParseBytes(limit.ValueString())
	if err != nil { // the argument is not set, or the schema's validator reports the error
		return
	}
	d.Settings.UploadLimit = bytes / humanize.KiByte
	if d.Settings.UploadLimit == 0 || d.Settings.UploadLimit > maxUploadLimit {
		d.reject("upload_limit", `upload_limit is %s per second. Write a size from "1KiB" to "1GiB".`, limit)
	}
}

// checkRepository checks that `repository` is either a folder on the server or a restic location such as "s3:...".
func (d *parsedArguments) checkRepository(m *model) {
	s := d.Settings
	backEnd, location, _ := strings.Cut(s.Repository, ":")
	isRemote := slices.Contains(backEnds, backEnd) && location != ""
	isServerFolder := s.Folder() != ""

	switch {
	case urlWithPassword.MatchString(s.Repository):
		d.reject("repository", "repository contains a password, which would be in the state. "+
			"Put RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD into secrets_wo.")
	case !isServerFolder && !isRemote, gopath.Clean(s.Folder()) == "/", strings.ContainsAny(s.Repository, "\r\n\x00"):
		d.reject("repository", "%q is not a repository. Write the absolute path of a folder on the server, or begin with one of %s:.",
			s.Repository, strings.Join(backEnds, ":, "))
	case backEnd == "rclone" && m.Image.IsNull():
		d.reject("repository", "The official image of restic lacks rclone. Set image to one that has both.")
	}
}

// readKeep reads the retention policy, which maps a period such as "daily" to the number of backups to keep.
func (d *parsedArguments) readKeep(keep types.Map) {
	if argument.IsSet(keep) && len(keep.Elements()) == 0 {
		d.reject("keep", "keep is empty. To keep all backups, remove it.")
	}

	d.Settings.Keep = map[string]int{}
	for period, value := range keep.Elements() {
		count, _ := value.(types.Int64)
		d.Settings.Keep[period] = int(count.ValueInt64())
		if !slices.Contains(periods, period) || (!count.IsUnknown() && count.ValueInt64() < 1) {
			d.reject("keep", "keep has %s = %s. Its keys are %s, and its numbers are at least 1.", period, count, strings.Join(periods, ", "))
		}
	}
}

// readVariables reads `environment` and secrets_wo. A secret whose key is an absolute path becomes a file instead of an environment variable.
func (d *parsedArguments) readVariables(m *model) {
	d.App.Environment, d.Secrets = d.Texts("environment", m.Environment), d.Texts("secrets_wo", m.Secrets)
	secrets := m.Secrets.Elements()
	if argument.IsSet(m.Secrets) && secrets[passwordName] == nil {
		d.reject("secrets_wo", "secrets_wo lacks RESTIC_PASSWORD. Keep a copy of it away from the server: no backup opens without it.")
	}

	for _, name := range slices.Sorted(maps.Keys(m.Environment.Elements())) {
		if !variableName.MatchString(name) || slices.Contains(reservedVariables, name) || secrets[name] != nil {
			d.reject("environment", "%q is not the name of a variable, or another argument sets it.", name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(secrets)) {
		isFile := gopath.IsAbs(name) && gopath.Clean(name) == name && name != "/"
		if (!isFile && !variableName.MatchString(name)) || slices.Contains(reservedVariables, name) {
			d.reject("secrets_wo", "%q is neither the name of a variable nor an absolute path, or another argument sets it.", name)
		}
		if !secrets[name].IsUnknown() && (d.Secrets[name] == "" || strings.ContainsRune(d.Secrets[name], 0)) {
			d.reject("secrets_wo", "The secret %q is empty, or contains a NUL character.", name)
		}
	}
}
