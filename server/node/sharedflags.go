package node

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/log/kafka"
)

// The members of a cluster compare their flags, because a difference, as in --history, would change the database's behavior at a failover.
// This file turns a Config into the names and texts that are compared, without its secrets.

// localFields are the fields of Config that may differ between members: where a node listens and stores its data, its identity, and the
// size of its machine. Every other exported field is compared, apart from functions and interfaces, so a new flag is compared until it is
// listed here.
var localFields = strings.Fields(`Data Kafka KafkaTLS PG PGLeader HTTP HTTPHosts Advertise AdvertisePort TLS.Cert TLS.Key TLS.Clock
	Insecure BootstrapUser BootstrapPassword ClusterAddress ClusterTLS ClusterKeep Shard Join Follow Version Brokers Cluster
	Log Memory EngineMemory EngineCommand WarmEngine MaxTransaction Spill Pace MaxAge LogMinDuration`)

// flagOfField names the flags whose names do not follow from their fields'.
var flagOfField = map[string]string{
	"Archive.URL": "--archive", "Archive.KeyFile": "--repo-key-file", "Archive.SnapshotEvery": "--snapshot-every",
	"Limits.User": "--user-rate", "Limits.Address": "--address-rate", "Limits.CountOnly": "--rate-limits",
	"TextModels.NER": "--ner-model", "TextModels.Sentiment": "--sentiment-model", "TextModels.KeyFile": "--text-model-key-file",
	"Registry.URL": "--registry", "EveryoneWithoutACL": "--allow-everyone-without-acl", "OffsetsRetention": "--offsets-retention-minutes",
}

var (
	// secretField matches the fields of which members compare only whether they are set: secrets, and the local paths of their files.
	secretField = regexp.MustCompile(`Key|Password|Credential|Secret|Token|CA$`)
	wordEnd     = regexp.MustCompile(`([a-z])([A-Z])|([A-Z])([A-Z][a-z])`)
)

// sharedFlags are the flags that should be the same on all members, because a failover would otherwise change what the database does.
func (c Config) sharedFlags() map[string]string {
	everyone := "unset"
	if c.EveryoneWithoutACL != nil {
		everyone = strconv.FormatBool(*c.EveryoneWithoutACL)
	}
	// These have defaults, or are lists without an order. Members of earlier releases report them in the same form.
	flags := map[string]string{
		"--history":                    cmp.Or(c.History, time.Hour).String(),
		"--secure":                     strconv.FormatBool(c.Secure),
		"--trusted-proxies":            sortedList(c.TrustedProxies),
		"--trust":                      sortedList(c.Trust),
		"--webhook-hosts":              sortedList(c.WebhookHosts),
		"--iceberg-catalog":            c.Iceberg.Catalog,
		"--iceberg-warehouse":          c.Iceberg.Warehouse,
		"--super-users":                sortedList(c.SuperUsers),
		"--kafka-auth":                 string(cmp.Or(c.KafkaAuth, kafka.AuthenticateWithUsers)),
		"--allow-everyone-without-acl": everyone,
		"--offsets-retention-minutes":  fmt.Sprint(cmp.Or(c.OffsetsRetention, 7*24*time.Hour).Minutes()),
		"--mcp-writes":                 strconv.FormatBool(c.MCPWrites),
		"--without-views":              strconv.FormatBool(c.WithoutViews),
		"--tls-cert":                   map[bool]string{true: "set", false: "unset"}[c.TLS.Enabled()],
	}
	addFields(flags, "", reflect.ValueOf(c))
	return flags
}

// addFields adds the fields of a struct that are not local, unless flags has them already.
func addFields(flags map[string]string, prefix string, v reflect.Value) {
	for i := range v.NumField() {
		field, value := v.Type().Field(i), v.Field(i)
		path := prefix + field.Name
		name := cmp.Or(flagOfField[path], "--"+strings.ToLower(wordEnd.ReplaceAllString(strings.ReplaceAll(path, ".", "-"), "$1$3-$2$4")))
		_, known := flags[name]
		isSetting := field.IsExported() && value.Kind() != reflect.Func && value.Kind() != reflect.Interface
		switch {
		case known, !isSetting, slices.Contains(localFields, path):
		case value.Kind() == reflect.Struct:
			addFields(flags, path+".", value)
		default:
			flags[name] = describeField(field.Name, value)
		}
	}
}

// describeField returns a short text for a value, without its secrets.
func describeField(name string, v reflect.Value) string {
	isCollection := v.Kind() == reflect.Slice || v.Kind() == reflect.Map
	switch {
	case v.IsZero(), isCollection && v.Len() == 0:
		return "unset"
	case secretField.MatchString(name):
		return "set"
	case isCollection, v.Kind() == reflect.Pointer:
		content, _ := json.Marshal(v.Interface())
		return fmt.Sprintf("set (checksum %08x)", crc32.ChecksumIEEE(content))
	}
	text := fmt.Sprint(v.Interface())
	if u, err := url.Parse(text); err == nil && u.Scheme != "" {
		u.User, u.RawQuery = nil, ""
		return strings.TrimSuffix(u.String(), "/")
	}
	return text
}

func sortedList[T any](values []T) string {
	texts := make([]string, len(values))
	for i, v := range values {
		texts[i] = fmt.Sprint(v)
	}
	slices.Sort(texts)
	return cmp.Or(strings.Join(texts, ","), "unset")
}
