CREATE (a:Person {name: 'Ann', age: 30})-[:KNOWS {since: 2001}]->(b:Person {name: 'Bob', age: 40}),
       (b)-[:KNOWS {since: 2002}]->(c:Person:Old {name: 'Cid', age: 50})-[:KNOWS]->(a),
       (a)-[:LIKES]->(:City {name: 'Rome'})
