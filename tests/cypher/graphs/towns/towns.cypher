UNWIND range(1, 2) AS t
CREATE (town:Town {name: 'town ' + t})
WITH town
UNWIND range(1, 25) AS age
CREATE (town)<-[:LIVES_IN]-(:Person {age: age})-[:KNOWS {since: 2000 + age}]->(:Person {age: age + 30})
