package prometheus

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// arguments returns Prometheus's command line (https://prometheus.io/docs/prometheus/latest/command-line/prometheus/).
func arguments(a renderer.App) []string {
	data, _ := a.Volume(Volume)
	ours := []string{
		"--config.file=" + Path,
		"--storage.tsdb.path=" + data.Path,
		"--storage.tsdb.retention.time=" + a.Params.String("retention"),
		fmt.Sprintf("--web.listen-address=:%d", a.Params.Int("port")),
	}
	return append(ours, a.Params.Strings("args")...)
}

// argumentsFile returns the content of ArgumentsPath, which sets the variable ARGS. An argument must not contain spaces,
// because systemd (EnvironmentFile in systemd.exec(5)) or a shell splits ARGS at each space.
func argumentsFile(arguments []string) string {
	return "# Written by homelabops. Changes are overwritten.\nARGS=\"" + strings.Join(arguments, " ") + "\"\n"
}

// plain reports whether text can appear in $ARGS unescaped: it has no spaces, quotes, backslashes, dollar signs or control characters.
func plain(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool {
		return unicode.IsSpace(r) || !unicode.IsPrint(r) || strings.ContainsRune("\"'`\\$", r)
	})
}

// setBy maps each flag that is not allowed in the args parameter to an explanation for the user.
var setBy = map[string]string{
	"--config.file": "the provider sets it", "--web.listen-address": "set port instead",
	"--storage.tsdb.path": "the provider sets it to the path of the volume \"data\"", "--storage.tsdb.retention.time": "set retention instead", "--storage.tsdb.retention": "set retention instead",
}

func checkArgs(v any) error {
	for _, item := range v.([]any) {
		arg := item.(string)
		name, _, _ := strings.Cut(arg, "=")
		why, taken := setBy[strings.Replace(name, "--no-", "--", 1)]
		switch {
		case !strings.HasPrefix(arg, "--") || !plain(arg):
			return fmt.Errorf("contains %q: write each argument as \"--name\" or \"--name=value\", without spaces, quotes, backslashes or dollar signs", arg)
		case taken:
			return fmt.Errorf("contains %q: remove it, %s", arg, why)
		}
	}
	return nil
}

// retention matches Prometheus's durations: units from the largest to the smallest, each at most once (ParseDuration in
// github.com/prometheus/common/model).
var retention = regexp.MustCompile(`^([0-9]+y)?([0-9]+w)?([0-9]+d)?([0-9]+h)?([0-9]+m)?([0-9]+s)?([0-9]+ms)?$`)

// retentionPart matches one part of a duration, such as "2w". retentionUnits gives the length of each unit in days.
var (
	retentionPart  = regexp.MustCompile(`([0-9]+)([a-z]+)`)
	retentionUnits = map[string]float64{"y": 365, "w": 7, "d": 1, "h": 1. / 24, "m": 1. / 1440, "s": 1. / 86400, "ms": 1. / 86400_000}
)

// retentionMost is the maximum retention in days. Prometheus does not start if the duration overflows.
const retentionMost = 290 * 365

func checkRetention(v any) error {
	text := v.(string)
	days := 0.
	for _, part := range retentionPart.FindAllStringSubmatch(text, -1) {
		n, _ := strconv.ParseFloat(part[1], 64) // infinite if there are too many digits
		days += n * retentionUnits[part[2]]
	}
	if !retention.MatchString(text) || days == 0 || days > retentionMost {
		return errors.New(`must be a duration such as "30d", "1y" or "1d12h", at most "290y"`)
	}
	return nil
}
