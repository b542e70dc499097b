package expr

// eventFuncs are the functions of keyed streams and of erasure. The session answers them. They take NULL arguments, so that a NULL cannot
// silently skip a condition or an erasure.
var eventFuncs = []def{
	{"expect_no_events(regclass,text[],int8) void", volatile | nullable, described("expect_no_events")},
	{"erase_key(regclass,text) int8", volatile | nullable, described("erase_key")},
	{"erase_key(regclass,int8) int8", volatile | nullable, described("erase_key")},
	{"erase_key(regclass,uuid) int8", volatile | nullable, described("erase_key")},
	{"erasure_status(int8) jsonb", volatile, described("erasure_status")},
	{"erasures(regclass) jsonb", volatile, described("erasures")},
}

// restatingFuncs change stored events, and the views that are computed from them. They take NULL arguments as eventFuncs do.
var restatingFuncs = []def{
	{"remove_events(regclass,text) int8", volatile | nullable, described("remove_events")},
	{"reprocess(regclass) jsonb", volatile | nullable, described("reprocess")},
	{"reprocess(regclass,bool) jsonb", volatile | nullable, described("reprocess")},
}
