# The worker installs its schema, runs jobs, and keeps one that fails.
"$NODE" jobs.js
