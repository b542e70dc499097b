package expr

// families are the registry: every function and operator, one file per family. Functions that PostgreSQL lacks are numbered in
// this order, and grants name them by number, so new ones go to the end.
var families = [][]def{
	comparison,
	arithmetic,
	mathematics,
	dateTime,
	templates,
	patterns,
	strs,
	arrays,
	jsons,
	series,
	systemFuncs,
	catalogFuncs,
	enumFuncs,
	aggregates,
	windows,
	extensionFuncs,
	downsampling,
	timeSeries,
	viewFuncs,
	networks,
	lsnFuncs,
	cipherFuncs,
	eventFuncs,
	routineFuncs,
	laterFuncs,
	bitFuncs,
	xid8Funcs,
	pathFuncs,
}
