package cli

import (
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/spf13/cobra"
)

// optionGroups are the sections of serve's help and of the configuration page. An option belongs to the first group with a
// pattern that matches its name, and every option needs one.
var optionGroups = []struct {
	title    string
	patterns []string
}{
	{"Data and resources", []string{"data", "memory", "history", "max-slot-lag", "max-view-lag", "offsets-retention-minutes"}},
	{"Archive", []string{"archive*", "snapshot-every", "repo-key-file", "table-log-retention"}},
	{"Listeners", []string{"kafka", "kafka-tls", "pg", "pg-leader", "http", "advertise", "http-hosts", "trusted-proxies"}},
	{"Authentication and TLS", []string{"secure", "bootstrap-*", "trust", "tls-*", "jwt-*", "kafka-auth", "kafka-session", "super-users", "allow-everyone-without-acl"}},
	{"Rate limits", []string{"*-rate", "rate-limits"}},
	{"Cluster", []string{"cluster*", "join", "follow", "shard*"}},
	{"External Kafka as the log", []string{"brokers*", "registry*"}},
	{"Integrations", []string{"webhook-hosts", "iceberg-*", "llm-*", "ner-model", "sentiment-model", "text-model-key-file", "mcp-*"}},
	{"Repair and diagnosis", []string{"without-views", "log-min-duration-statement", "pprof"}},
}

// groupOf returns the title of an option's group, or "" if it has none.
func groupOf(option string) string {
	for _, g := range optionGroups {
		for _, pattern := range g.patterns {
			if ok, _ := path.Match(pattern, option); ok {
				return g.title
			}
		}
	}
	return ""
}

// Option is a setting of the server, for its documentation.
type Option struct{ Name, Environment, Default, Help string }

// OptionGroup holds the options of one subject.
type OptionGroup struct {
	Title   string
	Options []Option
}

// OptionGroups returns the server's settings by subject.
func OptionGroups() []OptionGroup {
	groups := make([]OptionGroup, len(optionGroups))
	for i, g := range optionGroups {
		groups[i].Title = g.title
		for _, o := range serveOptions {
			if groupOf(o.name) == g.title {
				groups[i].Options = append(groups[i].Options, Option{o.name, environment(o.name), o.value, o.help})
			}
		}
	}
	return groups
}

// groupedUsage prints serve's usage with its flags by subject.
func groupedUsage(cmd *cobra.Command) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage:\n  %s\n\nExamples:\n%s\n", cmd.UseLine(), cmd.Example)
	for _, g := range OptionGroups() {
		fmt.Fprintf(&b, "\n%s:\n", g.Title)
		for _, o := range g.Options {
			name, help := "--"+o.Name, o.Help
			if cmd.Flags().Lookup(o.Name).NoOptDefVal == "" {
				name += " VALUE"
				if o.Default != "" && !strings.Contains(help, "(default:") {
					help += " (default: " + o.Default + ")"
				}
			}
			writeFlag(&b, name, help)
		}
	}
	b.WriteString("\nGeneral:\n")
	writeFlag(&b, "--config FILE", cmd.Flags().Lookup("config").Usage)
	writeFlag(&b, "-h, --help", "show this help")
	b.WriteString("\nEach option is also an environment variable: --tls-cert is MIRACLEDB_TLS_CERT.\n")
	_, err := io.WriteString(cmd.OutOrStderr(), b.String())
	return err
}

// writeFlag writes a flag with its help in a column that is wrapped between words.
func writeFlag(b *strings.Builder, name, help string) {
	const column, width = 37, 120
	line := fmt.Sprintf("%-*s", column, "  "+name)
	for _, word := range strings.Fields(help) {
		if len(line) > column && len(line)+1+len(word) > width {
			b.WriteString(line + "\n")
			line = strings.Repeat(" ", column)
		}
		line += " " + word
	}
	b.WriteString(line + "\n")
}
