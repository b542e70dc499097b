package testenv

// QuestDBVersion is the version of the peer of `miracledb bench timeseries`.
const QuestDBVersion = "9.3.4"

// InstallQuestDB returns a class path with QuestDB, from Maven Central.
func InstallQuestDB() (classpath string, err error) {
	return installJars("questdb-"+QuestDBVersion, "org.questdb:questdb:"+QuestDBVersion)
}
