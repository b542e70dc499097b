package settings

// descriptions are for those of PostgreSQL's settings that have an effect here, or that report a fact.
var descriptions = map[string]string{
	"application_name":                    "A label for the session in pg_stat_activity.",
	"array_nulls":                         "Always on: NULL without quotes is a null element of an array.",
	"bytea_output":                        "Whether bytea values are printed in hex or with escapes.",
	"client_encoding":                     "The encoding of the client's text. Only UTF8 is supported.",
	"client_min_messages":                 "Notices below this severity are not sent.",
	"DateStyle":                           "The order of day, month and year in date literals. Output is always ISO 8601.",
	"default_table_access_method":         "Accepts heap and columnar, and has no effect: the option append_only decides.",
	"default_tablespace":                  "Only pg_default is supported.",
	"default_transaction_isolation":       "The isolation level of transactions that name none.",
	"default_transaction_read_only":       "Whether transactions refuse writes unless they begin as READ WRITE.",
	"exit_on_error":                       "Always off: an error never ends the session.",
	"extra_float_digits":                  "Above 0, floats are printed exactly. Otherwise it is added to the 15 digits of float8 and the 6 of float4.",
	"idle_in_transaction_session_timeout": "Ends a session that is silent this long inside a transaction block. 0 means never.",
	"idle_session_timeout":                "Ends a session that is silent this long outside a transaction block. 0 means never.",
	"in_hot_standby":                      "Whether this node is a follower.",
	"IntervalStyle":                       "How intervals are printed.",
	"lc_monetary":                         "Only the locale C is supported.",
	"lc_numeric":                          "Only the locales C and en_US are supported.",
	"lc_time":                             "Only the locales C and en_US are supported.",
	"lock_timeout":                        "Cancels a statement that waits this long for one lock. 0 means never.",
	"log_min_duration_statement":          "Logs each statement that runs at least this long, without its values. -1 means none.",
	"row_security":                        "When off, a query fails if a policy would hide rows from it.",
	"search_path":                         "The schemas in which unqualified names are looked up and created.",
	"server_encoding":                     "The encoding of stored text, which is always UTF8.",
	"server_version":                      "The PostgreSQL release that the server is compatible with.",
	"server_version_num":                  "The value of server_version as a number.",
	"standard_conforming_strings":         "Always on: backslashes are escapes only in E'...' literals.",
	"statement_timeout":                   "Cancels a statement that runs this long. 0 means never.",
	"synchronous_commit":                  "Has no effect: every commit is durable before it is acknowledged.",
	"temp_file_limit":                     "The disk space that one statement may spill to. -1 means no limit of its own.",
	"temp_tablespaces":                    "Only pg_default is supported.",
	"TimeZone":                            "The zone in which timestamps with time zone are printed, and read when they name none.",
	"timezone_abbreviations":              "Only Default is supported.",
	"transaction_isolation":               "The isolation level of the open transaction.",
	"transaction_read_only":               "Whether the open transaction refuses writes.",
	"transform_null_equals":               "Always off: a comparison with NULL is NULL.",
}

// noEffect describes the others.
const noEffect = "Exists for compatibility with PostgreSQL, and has no effect."
