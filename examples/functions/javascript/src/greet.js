// Reads {"name": "Ada"} and returns {"hello": "Ada"}. With "ticket": true, it adds the variable SHOP, the time and a number.
function main(input) {
  const { name, ticket } = JSON.parse(input);
  if (typeof name !== "string") throw new Error('expected {"name": "..."}');
  const answer = { hello: name };
  if (ticket) answer.ticket = `${env("SHOP")} ${Math.floor(Date.now() / 1000)} ${Math.random()}`;
  return JSON.stringify(answer) + "\n";
}
