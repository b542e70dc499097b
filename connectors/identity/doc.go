// Package identity decides who comes in at the HTTP door: it stands before every route, WebSockets and the registry included, and says to
// them by access.RoleOf whose request it is.
//
//	identity.go  the order of the checks; health is answered to everybody
//	proxy.go     where a request comes from
//	origin.go    foreign host names and foreign pages
//	who.go       Authorization: Basic and Bearer, and the session's cookie
//	session.go   /v1/login, /v1/logout and /v1/me, for pages
//	tokens.go    /v1/tokens, for programs
//
// A browser sends requests for any page that it shows. So a page of another site is refused what changes anything, and from this machine,
// where nobody needs a password, a host name that is not the server's is refused too: it may be anybody's, and lead here (DNS rebinding).
//
// The package deliberately knows no SQL and no rights: what a role may do is decided where it does it.
package identity
