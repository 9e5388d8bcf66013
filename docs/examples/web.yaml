# The application that the README applies, breaks and repairs.
apiVersion: v1
kind: ConfigMap
metadata:
  name: web
data:
  database: db.prod
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      containers:
        - name: web
          image: web:prod
          envFrom:
            - configMapRef: {name: web}
