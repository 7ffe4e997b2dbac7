package backup

import (
	"cmp"
	"context"
	"maps"
	gopath "path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/operation/install"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/agent"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
)

// draft is a backup as read from its arguments. Unknown values are left out.
type draft struct {
	argument.Reader
	install.Backup
}

var (
	backEnds     = []string{"rest", "s3", "sftp", "b2", "azure", "gs", "swift", "rclone"}
	periods      = []string{"last", "hourly", "daily", "weekly", "monthly", "yearly"}
	variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	hasPassword  = regexp.MustCompile(`://[^/@]*:.*@`)
	// reserved are the variables that would override the arguments.
	reserved = []string{"RESTIC_REPOSITORY", "RESTIC_REPOSITORY_FILE", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD_COMMAND", "RESTIC_HOST"}
)

const invalid = "Invalid backup"

func (d *draft) refuse(name, format string, args ...any) {
	d.Refuse(path.Root(name), invalid, format, args...)
}

func readArguments(m *model) *draft {
	d := &draft{}
	s := &d.Settings
	s.Name = m.ReadName(&d.Reader)
	s.Repository = m.Repository.ValueString()
	s.Schedule = m.Schedule.ValueString()
	s.TimeZone = m.TimeZone.ValueString()
	if _, err := s.Times(); err != nil && !m.Schedule.IsUnknown() {
		d.refuse("schedule", "%s", sentence.Of(err))
	}
	if !m.Repository.IsUnknown() {
		d.checkRepository(m)
	}
	d.PingURL = agent.ReadURL(&d.Reader, invalid, "ping_url", m.PingURL)
	d.App = m.ReadApp(&d.Reader)
	d.readKeep(m.Keep)
	d.readCheck(m.Check)
	d.readUploadLimit(m.UploadLimit)
	d.readVariables(m)
	return d
}

const defaultRead = "5%"

func (d *draft) readCheck(check types.Object) {
	var m checkModel
	if !argument.Written(check) || !d.Fields(context.Background(), path.Root("check"), check, &m) {
		return
	}
	d.Settings.Check.Every = argument.ParseInterval(m.Every.ValueString())
	if argument.Written(m.Every) && d.Settings.Check.Every <= 0 {
		d.refuse("check", `check.every is %s, which is not an interval such as "7d" or "12h".`, m.Every)
	}
	digits, isShare := strings.CutSuffix(cmp.Or(m.Read.ValueString(), defaultRead), "%")
	percent, err := strconv.ParseUint(digits, 10, 8)
	if !isShare || err != nil || percent > 100 {
		d.refuse("check", `check.read is %s. Write a whole percentage from "0%%" to "100%%".`, m.Read)
	}
	d.Settings.Check.Percent = int(percent)
}

// maxUploadLimit is in KiB. restic converts it to bytes, which have 32 bits on ARM.
const maxUploadLimit = 1 << 20

func (d *draft) readUploadLimit(limit types.String) {
	bytes, err := humanize.ParseBytes(limit.ValueString())
	if err != nil { // it is unset, or the validator reports it
		return
	}
	d.Settings.UploadLimit = bytes / humanize.KiByte
	if d.Settings.UploadLimit == 0 || d.Settings.UploadLimit > maxUploadLimit {
		d.refuse("upload_limit", `upload_limit is %s per second. Write a size from "1KiB" to "1GiB".`, limit)
	}
}

func (d *draft) checkRepository(m *model) {
	s := d.Settings
	switch backEnd, rest, _ := strings.Cut(s.Repository, ":"); {
	case hasPassword.MatchString(s.Repository):
		d.refuse("repository", "repository contains a password, which would be in the state. "+
			"Put RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD into secrets_wo.")
	case s.Folder() == "" && (!slices.Contains(backEnds, backEnd) || rest == ""), gopath.Clean(s.Folder()) == "/",
		strings.ContainsAny(s.Repository, "\r\n\x00"):
		d.refuse("repository", "%q is not a repository. Write the absolute path of a folder on the server, or begin with one of %s:.",
			s.Repository, strings.Join(backEnds, ":, "))
	case backEnd == "rclone" && m.Image.IsNull():
		d.refuse("repository", "The official image of restic lacks rclone. Set image to one that has both.")
	}
}

func (d *draft) readKeep(keep types.Map) {
	if argument.Written(keep) && len(keep.Elements()) == 0 {
		d.refuse("keep", "keep is empty. To keep all backups, remove it.")
	}
	d.Settings.Keep = map[string]int{}
	for period, value := range keep.Elements() {
		count, _ := value.(types.Int64)
		d.Settings.Keep[period] = int(count.ValueInt64())
		if !slices.Contains(periods, period) || (!count.IsUnknown() && count.ValueInt64() < 1) {
			d.refuse("keep", "keep has %s = %s. Its keys are %s, and its numbers are at least 1.", period, count, strings.Join(periods, ", "))
		}
	}
}

func (d *draft) readVariables(m *model) {
	d.App.Environment, d.Secrets = d.Texts("environment", m.Environment), d.Texts("secrets_wo", m.Secrets)
	secrets := m.Secrets.Elements()
	if argument.Written(m.Secrets) && secrets[passwordName] == nil {
		d.refuse("secrets_wo", "secrets_wo lacks RESTIC_PASSWORD. Keep a copy of it away from the server: no backup opens without it.")
	}
	for _, name := range slices.Sorted(maps.Keys(m.Environment.Elements())) {
		if !variableName.MatchString(name) || slices.Contains(reserved, name) || secrets[name] != nil {
			d.refuse("environment", "%q is not the name of a variable, or another argument sets it.", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(secrets)) {
		isFile := gopath.IsAbs(name) && gopath.Clean(name) == name && name != "/"
		if (!isFile && !variableName.MatchString(name)) || slices.Contains(reserved, name) {
			d.refuse("secrets_wo", "%q is neither the name of a variable nor an absolute path, or another argument sets it.", name)
		}
		if !secrets[name].IsUnknown() && (d.Secrets[name] == "" || strings.ContainsRune(d.Secrets[name], 0)) {
			d.refuse("secrets_wo", "The secret %q is empty, or contains a NUL character.", name)
		}
	}
}
