// Trades the token in an invite's link for a cookie, and opens the app.

const headers = { authorization: `Bearer ${location.hash.slice(1)}` };
const answer = await fetch(location.pathname, { method: "POST", headers });
if (answer.ok) location.replace("/");
else document.body.textContent = ((await answer.json()) as { detail: string }).detail;

addEventListener("hashchange", () => location.reload());
