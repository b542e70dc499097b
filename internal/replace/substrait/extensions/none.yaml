# The loader needs one file.
urn: extension:miracledb:none
